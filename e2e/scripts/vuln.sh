#!/bin/sh
# Usage: vuln.sh GOVULNCHECK_VERSION DATABASE_VERSION TOOLCHAIN
# Writes the findings of govulncheck to bin/vuln.json. The database is built from a Go module, unless GOVULNDB has its URL.
set -eu
: "${GO:=go}"

# field NAME prints a field of the JSON object in $module.
field() {
  printf '%s' "$module" | sed -n "s/^.*\"$1\": \"\(.*\)\".*$/\1/p"
}

mkdir -p bin
database=${GOVULNDB:-}
if [ -z "$database" ]; then
  module=$($GO mod download -json "golang.org/x/vulndb@$2")
  dir=bin/vulndb-$(field Version)
  database=file://$PWD/$dir
  if [ ! -d "$dir" ]; then
    rm -rf "$dir.tmp"
    $GO run "golang.org/x/vulndb/cmd/indexdb@$(field Version)" -vulns "$(field Dir)/data/osv" -out "$dir.tmp"
    mv "$dir.tmp" "$dir"
  fi
fi
echo "checking for the vulnerabilities in $database, with $3"
GOTOOLCHAIN=$3 $GO run "golang.org/x/vuln/cmd/govulncheck@$1" -db "$database" -format json ./... >bin/vuln.json

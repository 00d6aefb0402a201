#!/bin/sh
# Tidies the root and e2e modules, and gives each library that they share the newer of its two versions.
set -eu
: "${GO:=go}"

# e2e_versions prints a flag of go mod edit for each requirement of go.mod that has another version in e2e/go.mod.
e2e_versions() {
  awk '
    { sub(/^require /, "") }
    $2 !~ /^v[0-9]/ { next }
    NR == FNR { root[$1] = $2; next }
    ($1 in root) && root[$1] != $2 { print "-require=" $1 "@" $2 }
  ' go.mod e2e/go.mod
}

# Tidying e2e raises its requirements to those of the root module, so any version that still differs is newer in e2e.
while :; do
  $GO mod tidy
  $GO mod tidy -C e2e
  newer=$(e2e_versions)
  [ -n "$newer" ] || break
  $GO mod edit $newer
done

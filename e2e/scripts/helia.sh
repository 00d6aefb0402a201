#!/bin/sh
# Usage: helia.sh DATE
# Bundles Helia, as it was published on that date, into bin/helia-DATE.js. Without npm, it does nothing.
set -eu

bundle=$PWD/bin/helia-$1.js
page=e2e/interop/testdata/helia.js
if [ "$bundle" -nt "$page" ] || ! command -v npm >/dev/null; then
  exit 0
fi
mkdir -p bin
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cp "$page" "$dir"
cd "$dir"
npm install --silent --fetch-retries=5 --legacy-peer-deps --ignore-scripts --no-audit --no-fund --before="$1" \
  helia@7 @helia/http@4 @helia/verified-fetch@8 esbuild@0
node_modules/.bin/esbuild helia.js --bundle --format=esm --log-level=warning --outfile="$bundle"

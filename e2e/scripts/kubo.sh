#!/bin/sh
# Usage: kubo.sh VERSION
# Builds Kubo into bin/ipfs-VERSION. It builds in a copy of the module, so that all directives of its go.mod apply.
set -eu
: "${GO:=go}"

binary=$PWD/bin/ipfs-$1
[ ! -x "$binary" ] || exit 0
mkdir -p bin
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
source=$($GO mod download -json "github.com/ipfs/kubo@$1" | sed -n 's/^.*"Dir": "\(.*\)".*$/\1/p')
cp -r "$source" src
chmod -R u+w src
cd src
$GO build -o "$binary" ./cmd/ipfs

#!/bin/sh
# package.sh VERSION OUT: packages the chart of a release, which uses that release's image, into the directory OUT.
set -eu
version=$1 out=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -rL "$(dirname "$0")/signpost" "$work"
sed -i "s/^version: .*/version: ${version#v}\nappVersion: $version/" "$work/signpost/Chart.yaml"
tar --create --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go-w,a+rX --mtime="@${SOURCE_DATE_EPOCH:-0}" -C "$work" signpost | gzip -n >"$out/signpost-${version#v}.tgz"

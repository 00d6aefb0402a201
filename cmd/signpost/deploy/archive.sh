#!/bin/sh
# archive.sh BINARY OUT: packs an existing binary and the license into the reproducible .tar.gz archive OUT.
set -eu
binary=$1 out=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$binary" "$work/signpost"
cp "$(dirname "$0")/../../../LICENSE" "$work/LICENSE"
chmod 755 "$work/signpost"
chmod 644 "$work/LICENSE"
tar --create --format=ustar --owner=0 --group=0 --numeric-owner --mtime="@${SOURCE_DATE_EPOCH:-0}" \
	-C "$work" --file="$work/archive" LICENSE signpost
gzip -n <"$work/archive" >"$out"

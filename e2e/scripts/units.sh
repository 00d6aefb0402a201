#!/bin/sh
# Verifies the systemd units, without requiring that Signpost is installed.
set -eu

dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT
for unit in cmd/signpost/deploy/systemd/*.service; do
  sed 's#/usr/bin/signpost#/bin/true#' "$unit" >"$dir/${unit##*/}"
done
systemd-analyze verify --man=no "$dir"/*.service

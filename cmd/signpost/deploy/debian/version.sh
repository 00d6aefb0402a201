#!/bin/sh
# version.sh VERSION: prints VERSION as a Debian version. A release candidate sorts before
# its release: v1.2.3-rc4 becomes 1.2.3~rc4. Any other build sorts after the preceding release,
# by the time of its commit: 1.2.3+20261224141030.a604df0.
set -eu
case $1 in
v[0-9]*) version=${1#v} ;;
*)
	release=$(git describe --tags --abbrev=0 --match 'v[0-9]*' 2>/dev/null || echo v0)
	version=${release#v}-$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd 2>/dev/null || echo 0).$1
	;;
esac
printf %s "$version" | sed -E 's/-(alpha|beta|rc)/~\1/; s/-/+/g; s/[^A-Za-z0-9.+~]/./g'

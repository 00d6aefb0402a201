#!/bin/sh
# build.sh BINARY ARCH VERSION OUT: builds a Debian package of a static binary, with the
# systemd units, in the directory OUT. Needs dpkg-deb. make deb calls it. The output is
# reproducible for the same files and SOURCE_DATE_EPOCH.
set -eu
binary=$1 arch=$2 out=$4
here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../../../.." && pwd)
version=$(cd "$top" && "$here/version.sh" "$3")

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
put() { install -D -m "$1" "$2" "$root/$3"; }
put 755 "$binary" usr/bin/signpost
for role in serve indexer assigner frontend publisher; do
	put 644 "$here/../systemd/signpost-$role.service" "usr/lib/systemd/system/signpost-$role.service"
	put 644 "$here/../systemd/$role.env" "usr/share/signpost/$role.env"
done
put 644 "$here/../systemd/pool.txt" usr/share/signpost/pool.txt
put 644 "$here/../../completion/signpost.bash" usr/share/bash-completion/completions/signpost
put 644 "$here/../../completion/signpost.zsh" usr/share/zsh/vendor-completions/_signpost
put 644 "$here/../../completion/signpost.fish" usr/share/fish/vendor_completions.d/signpost.fish
put 644 "$here/signpost.1" usr/share/man/man1/signpost.1
gzip -9n "$root/usr/share/man/man1/signpost.1"
put 644 "$here/copyright" usr/share/doc/signpost/copyright
cat "$top/LICENSE" >>"$root/usr/share/doc/signpost/copyright"
for file in "$top"/doc/CHANGELOG.md "$top"/doc/manual/* "$top"/doc/reference/*; do
	put 644 "$file" "usr/share/doc/signpost/${file#"$top"/doc/}"
done
sed 's#](doc/#](#g' "$top/README.md" >"$root/usr/share/doc/signpost/README.md"
chmod 644 "$root/usr/share/doc/signpost/README.md"
for script in postinst prerm postrm; do
	put 755 "$here/$script" "DEBIAN/$script"
done
(cd "$root" && find usr -type f -print0 | LC_ALL=C sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
size=$(find "$root/usr" -type f -printf '%s\n' | awk '{ kib += int($1 / 1024) + 1 } END { print kib }')
sed -e "s/@VERSION@/$version/; s/@ARCH@/$arch/; s/@SIZE@/$size/" "$here/control" >"$root/DEBIAN/control"
chmod 644 "$root/DEBIAN/md5sums" "$root/DEBIAN/control"
find "$root" -type d -exec chmod 755 {} +
mkdir -p "$out"
# GitHub replaces "~" in the names of release files, which would then differ from the names in SHA256SUMS.
name=$(printf %s "signpost_${version}_$arch.deb" | tr '~' -)
dpkg-deb --root-owner-group -Zgzip --build "$root" "$out/$name"

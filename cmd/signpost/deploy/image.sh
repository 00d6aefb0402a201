#!/bin/sh
# image.sh BINARY ARCH NAME:TAG OUT: builds the image that the Dockerfile describes from an existing
# binary, as an archive for docker load, podman load and ctr images import. It needs no
# container engine. CERTS is the file of certificate authorities.
set -eu
binary=$1 arch=$2 name=$3 out=$4
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/root/etc/ssl/certs" "$work/root/var/lib/signpost" "$work/image/blobs/sha256"
cp "$binary" "$work/root/signpost"
cp "$here/../../../LICENSE" "$work/root/LICENSE"
cp "${CERTS:-/etc/ssl/certs/ca-certificates.crt}" "$work/root/etc/ssl/certs/ca-certificates.crt"
chmod 755 "$work/root/signpost"

# Make the output reproducible.
pack() { tar --create --format=ustar --sort=name --numeric-owner --mode=u+w,go-w,a+rX --mtime="@${SOURCE_DATE_EPOCH:-0}" "$@"; }
# put FILE moves a file to the blobs of the image, and prints its descriptor fields.
put() {
	digest=$(sha256sum "$1" | cut -d ' ' -f 1) size=$(wc -c <"$1")
	mv "$1" "$work/image/blobs/sha256/$digest"
	printf '"digest":"sha256:%s","size":%d' "$digest" "$size"
}
# words INSTRUCTION prints its arguments in the Dockerfile.
words() { sed -n "s/^$1 //p" "$here/Dockerfile" | tail -n 1; }

user=$(words USER)
pack --owner=0 --group=0 -C "$work/root" --exclude=./var/lib/signpost --file="$work/layer" .
pack --owner="${user%:*}" --group="${user#*:}" -C "$work/root" --file="$work/data" ./var/lib/signpost
tar --concatenate --file="$work/layer" "$work/data"
diff=$(sha256sum "$work/layer" | cut -d ' ' -f 1)
gzip -n "$work/layer"
layer=$(put "$work/layer.gz")
ports=$(for port in $(words EXPOSE); do printf ',"%s/tcp":{}' "$port"; done)
printf '{"architecture":"%s","os":"linux","config":{"User":"%s","ExposedPorts":{%s},"Entrypoint":%s,"Cmd":%s,"Volumes":{"%s":{}}},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
	"$arch" "$user" "${ports#,}" "$(words ENTRYPOINT)" "$(words CMD)" "$(words VOLUME)" "$diff" >"$work/config"
config=$(put "$work/config")
type=application/vnd.oci.image
printf '{"schemaVersion":2,"mediaType":"%s.manifest.v1+json","config":{"mediaType":"%s.config.v1+json",%s},"layers":[{"mediaType":"%s.layer.v1.tar+gzip",%s}]}' \
	$type $type "$config" $type "$layer" >"$work/manifest"
manifest=$(put "$work/manifest")

image=$work/image
printf '{"imageLayoutVersion":"1.0.0"}' >"$image/oci-layout"
printf '{"schemaVersion":2,"manifests":[{"mediaType":"%s.manifest.v1+json",%s,"annotations":{"io.containerd.image.name":"docker.io/library/%s","org.opencontainers.image.ref.name":"%s"}}]}' \
	$type "$manifest" "$name" "${name#*:}" >"$image/index.json"
# For Docker before version 25.
blob() { printf %s "$1" | sed 's#^"digest":"sha256:\([0-9a-f]*\)".*#blobs/sha256/\1#'; }
printf '[{"Config":"%s","RepoTags":["%s"],"Layers":["%s"]}]' "$(blob "$config")" "$name" "$(blob "$layer")" >"$image/manifest.json"
pack --owner=0 --group=0 -C "$image" --file="$out" blobs index.json manifest.json oci-layout

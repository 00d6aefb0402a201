#!/bin/sh
# Installs the programs that the process tests need, or prints how to install them.
set -eu

missing=

# need PACKAGE PROGRAM... notes the Debian package as missing, unless one of the programs exists.
need() {
  package=$1
  shift
  for program; do
    if command -v "$program" >/dev/null; then
      return
    fi
  done
  missing="$missing $package"
}

can_install() {
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null
}

need chromium chromium chromium-browser google-chrome
need curl curl
need haproxy haproxy /usr/sbin/haproxy
need nginx nginx /usr/sbin/nginx
need prometheus promtool
if can_install; then
  need iproute2 ip
  need nftables nft
fi
[ -n "$missing" ] || exit 0

install="apt-get install -y -qq --no-install-recommends$missing"
if ! can_install; then
  echo "e2e needs the programs of these packages in PATH:$missing; on Debian, as root: $install"
  exit 1
fi
apt-get update -qq
DEBIAN_FRONTEND=noninteractive $install >/dev/null

# Debian starts these servers, but the tests run their own.
for package in $missing; do
  case $package in
  haproxy | nginx | prometheus)
    systemctl disable --now "$package" 2>/dev/null || service "$package" stop >/dev/null 2>&1 || true
    ;;
  esac
done

#!/bin/bash
# debian.sh COMMAND...: runs a command beside a Debian of its own, with systemd, which ends with
# it. They share a network that has loopback only. Needs root. For the command: DEBIAN, the
# directory with the root of that Debian, and DEBIAN_INIT, its first process, for nsenter.
set -eu
if [ "$1" != inside ]; then
	[ "$(id -u)" = 0 ] || { echo 'a Debian with systemd needs root'; exit 1; }
	command -v mmdebstrap >/dev/null && command -v systemd-nspawn >/dev/null || {
		apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends mmdebstrap systemd-container >/dev/null
	}
	[ bin/debian.tar -nt "$0" ] || {
		mkdir -p bin
		mmdebstrap --quiet --variant=minbase --include=systemd,systemd-sysv,dbus,adduser,procps,ca-certificates,certbot,pebble bookworm bin/debian.new.tar
		mv bin/debian.new.tar bin/debian.tar
	}
	work=$(mktemp -d /var/tmp/signpost-debian-XXXXXX)
	export DEBIAN=$work/root # systemd-nspawn puts a file beside it
	clean() { # also when this is interrupted
		kill -KILL $! 2>/dev/null || true
		wait
		rm -rf "$work" 2>/dev/null || { sleep 2; rm -rf "$work"; } # all that runs ends with unshare, some of it a little later
		local own=$(sed -n 's/^0:://p' /proc/self/cgroup)
		find /sys/fs/cgroup{,/systemd,/unified}"$own"/{payload,supervisor} -depth -type d -exec rmdir {} + 2>/dev/null || true
	}
	trap clean EXIT
	unshare --mount --net --pid --fork --kill-child --mount-proc "$0" inside "$@" &
	wait $!
	exit
fi
shift
mkdir -m 755 "$DEBIAN"
tar -xf bin/debian.tar -C "$DEBIAN"
ip link set lo up
systemd-nspawn --quiet --register=no --keep-unit --directory="$DEBIAN" --boot >/dev/null </dev/null &
until DEBIAN_INIT=$(pgrep -P $!) && nsenter -t "$DEBIAN_INIT" -a systemctl is-active --quiet multi-user.target 2>/dev/null; do sleep 0.2; done
export DEBIAN_INIT
"$@"

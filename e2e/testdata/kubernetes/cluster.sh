#!/bin/bash
# cluster.sh TOOLS COMMAND...: runs a command beside a Kubernetes cluster of two nodes. The
# cluster is in namespaces of its own and ends with the command. Needs root, and micromamba,
# which gets the programs into the directory TOOLS; containerd and iptables are Debian's.
# For the command: KUBECONFIG, and CLUSTER, a directory for volumes that goes with the
# cluster. It reaches services and pods, and is 10.244.0.1 for them.
set -eu
if [ "$1" != inside ]; then
	tools=$(mkdir -p "$1" && cd "$1" && pwd)
	shift
	[ "$(id -u)" = 0 ] || { echo 'a Kubernetes cluster needs root'; exit 1; }
	command -v micromamba >/dev/null || { echo 'this needs micromamba: https://mamba.readthedocs.io says how to install it'; exit 1; }
	command -v containerd >/dev/null && command -v iptables >/dev/null || {
		apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends containerd iptables iproute2 >/dev/null
	}
	[ -x "$tools/bin/kubelet" ] || micromamba create -y -q -p "$tools" -c conda-forge --override-channels \
		kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns cni-plugins
	[ -x "$tools/pause" ] || {
		printf 'package main\n\nimport "time"\n\nfunc main() { time.Sleep(1 << 62) }\n' >"$tools/pause.go"
		CGO_ENABLED=0 go build -o "$tools/pause" "$tools/pause.go"
		rm "$tools/pause.go" # it would be a package of the module
	}
	CLUSTER=$(mktemp -d /var/tmp/signpost-kubernetes-XXXXXX)
	export CLUSTER
	# Also when this is interrupted: all that runs ends with unshare, some of it a little later.
	trap 'kill -KILL $! 2>/dev/null || true; wait; find /sys/fs/cgroup -depth -type d -path "*/k8s.io*" -exec rmdir {} + 2>/dev/null || true
		rm -rf "$CLUSTER" 2>/dev/null || { sleep 2; rm -rf "$CLUSTER"; }' EXIT
	PATH=$tools/bin:/usr/sbin:$PATH unshare --mount --net --pid --fork --kill-child --mount-proc "$0" inside "$tools" "$@" &
	wait $!
	exit
fi
tools=$2
shift 2
deploy=$(cd "$(dirname "$0")/../../../cmd/signpost/deploy" && pwd)
cd "$CLUSTER"
mkdir log cni volumes
mount -t tmpfs run /run
mount -t tmpfs log /var/log
mkdir /run/lock
ip link set lo up
ip link add k8s0 type bridge
ip addr add 10.244.0.1/24 dev k8s0
ip link set k8s0 up
ip route add default dev k8s0 # services have addresses elsewhere
run() { "$@" >>"log/$1" 2>&1 </dev/null & }

export KUBECONFIG=$CLUSTER/kubeconfig
openssl genrsa -out sa.key 2048 2>/dev/null
echo secret,admin,admin,system:masters >tokens
cat >kubeconfig <<Y
{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: a}}],
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}], users: [{name: a, user: {token: secret}}]}
Y
cat >cni/net.conflist <<Y
{"cniVersion": "0.4.0", "name": "net", "plugins": [{"type": "bridge", "bridge": "k8s0", "isGateway": true, "hairpinMode": true, "ipam":
{"type": "host-local", "dataDir": "$CLUSTER/addresses", "ranges": [[{"subnet": "10.244.0.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}}]}
Y
# Either node has a containerd and a kubelet. They share the network, so that there is one kube-proxy.
for node in 1 2; do
	cat >containerd$node.toml <<Y
version = 2
root = "$CLUSTER/containerd$node"
state = "/run/containerd$node"
[grpc]
  address = "/run/containerd$node.sock"
[plugins."io.containerd.grpc.v1.cri"]
  restrict_oom_score_adj = true
  sandbox_image = "docker.io/library/pause:1"
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "$tools/lib/cni"
    conf_dir = "$CLUSTER/cni"
Y
	cat >kubelet$node.yaml <<Y
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
port: 1025$node
healthzPort: 0
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
containerRuntimeEndpoint: unix:///run/containerd$node.sock
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
evictionHard: {nodefs.available: "1%"}
imageGCHighThresholdPercent: 100 # no registry has them
Y
done
printf '.:53 {\n  bind 10.244.0.1\n  errors\n  kubernetes cluster.local {\n    kubeconfig %s\n  }\n  cache 5\n}\n' "$KUBECONFIG" >Corefile

run etcd --data-dir etcd --unsafe-no-fsync
run containerd -c containerd1.toml
run containerd -c containerd2.toml
run kube-apiserver --etcd-servers=http://127.0.0.1:2379 --service-cluster-ip-range=10.96.0.0/16 --cert-dir=pki --token-auth-file=tokens \
	--service-account-key-file=sa.key --service-account-signing-key-file=sa.key --service-account-issuer=https://kubernetes.default.svc \
	--authorization-mode=RBAC --advertise-address=10.244.0.1 --kubelet-preferred-address-types=InternalIP --allow-privileged --disable-admission-plugins=ServiceAccount
until kubectl get --raw /readyz >/dev/null 2>&1; do sleep 0.2; done
run kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false
run kube-scheduler --kubeconfig=kubeconfig --leader-elect=false
run kube-proxy --kubeconfig=kubeconfig --cluster-cidr=10.244.0.0/16 --hostname-override=node1 --conntrack-max-per-core=0
run coredns -conf Corefile
"$deploy/image.sh" "$tools/pause" "$(go env GOARCH)" pause:1 pause.tar
for node in 1 2; do
	ctr -a /run/containerd$node.sock -n k8s.io images import pause.tar >/dev/null
	run kubelet --config=kubelet$node.yaml --kubeconfig=kubeconfig --root-dir="$CLUSTER/kubelet$node" --hostname-override=node$node --node-ip=10.244.0.1
	until kubectl get node node$node 2>/dev/null | grep -q ' Ready'; do sleep 0.2; done
done
cd "$OLDPWD"
"$@"

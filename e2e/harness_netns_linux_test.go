package e2e

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// testNetwork is a set of simulated machines. Each machine is a network namespace, and a bridge in a separate namespace connects them.
// The network changes nothing in the namespace of the test process, and is deleted when the test ends.
//
// If the process may not create namespaces, the network runs in loopback mode: all machines share the loopback interface, and packets
// cannot be dropped.
type testNetwork struct {
	t        *testing.T
	dir      string // for the data and logs of processes
	prefix   string // the common prefix of the namespace names
	bridge   string // the namespace of the bridge; empty in loopback mode
	machines int
}

// probeNamespaces returns the reason why this process cannot create a network of namespaces with packet filters, or nil if it can.
var probeNamespaces = sync.OnceValue(func() error {
	const script = `ss -V && ip netns add "$0" && trap 'ip netns delete "$0"' EXIT &&
		ip -n "$0" link add type bridge && ip -n "$0" link add type veth && ip netns exec "$0" nft add table inet faults`
	if out, err := exec.Command("sh", "-c", script, "signpost-"+rand.Text()[:6]).CombinedOutput(); err != nil {
		return fmt.Errorf("network namespaces need root, iproute2 and nftables: %w\n%s", err, out)
	}
	return nil
})

// needNamespaces skips the test if this process cannot create the network namespaces that are needed to drop packets.
func needNamespaces(t *testing.T) {
	t.Helper()
	if err := probeNamespaces(); err != nil {
		t.Skip(err)
	}
}

// newNetwork creates an empty network.
func newNetwork(t *testing.T) *testNetwork {
	t.Helper()
	n := &testNetwork{t: t, dir: workDir(t), prefix: "signpost-" + rand.Text()[:6] + "-"}
	if probeNamespaces() == nil {
		n.bridge = n.addNamespace("bridge")
		n.ip("-n", n.bridge, "link", "add", "name", "br0", "up", "type", "bridge")
	}
	return n
}

func (n *testNetwork) ip(args ...string) string {
	n.t.Helper()
	var stderr strings.Builder
	cmd := exec.Command("ip", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		n.t.Fatalf("ip %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

func (n *testNetwork) addNamespace(name string) string {
	n.t.Helper()
	name = n.prefix + name
	n.ip("netns", "add", name)
	n.t.Cleanup(func() { n.ip("netns", "delete", name) })
	return name
}

// Ports of the daemons in a network.
const (
	netFindPort = 3000 + iota
	netIngestPort
	netAdminPort
	netGossipPort
	netMetricsPort
)

// netMachine is a simulated machine: a network namespace with one IP address. Machines do not share ports, so tests may use fixed ones.
type netMachine struct {
	net       *testNetwork
	name      string
	namespace string         // name of the network namespace; empty in loopback mode
	addr      string         // IP address; never a string prefix of another machine's address, which namedIn relies on
	loopback  map[int]string // in loopback mode, maps each fixed port to the free host:port that replaces it
	client    *http.Client   // connects from this machine
}

// addMachine connects a new machine to the network.
func (n *testNetwork) addMachine(name string) *netMachine {
	n.t.Helper()
	n.machines++
	m := &netMachine{net: n, name: name}
	m.client = &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: m.dial, MaxIdleConnsPerHost: 256}}
	n.t.Cleanup(m.client.CloseIdleConnections)
	if n.bridge == "" {
		m.addr = "127.0.0.1"
		m.loopback = make(map[int]string)
		for port := netFindPort; port <= netMetricsPort; port++ {
			m.loopback[port] = freeAddr(n.t)
		}
		return m
	}
	m.namespace = n.addNamespace(name)
	m.addr = fmt.Sprintf("10.77.0.%d", 100+n.machines)
	port := fmt.Sprint("port", n.machines)
	n.ip("-n", n.bridge, "link", "add", "name", port, "type", "veth", "peer", "name", "eth0", "netns", m.namespace)
	n.ip("-n", n.bridge, "link", "set", port, "master", "br0", "up")
	n.ip("-n", m.namespace, "address", "add", m.addr+"/24", "dev", "eth0")
	n.ip("-n", m.namespace, "link", "set", "eth0", "up")
	n.ip("-n", m.namespace, "link", "set", "lo", "up")
	m.run("nft", "add table inet faults; add chain inet faults input { type filter hook input priority 0; }")
	return m
}

// run runs a command on the machine and returns its output.
func (m *netMachine) run(args ...string) string {
	m.net.t.Helper()
	return m.net.ip(append([]string{"netns", "exec", m.namespace}, args...)...)
}

// spawn starts a program on the machine.
func (m *netMachine) spawn(program string, args ...string) *process {
	m.net.t.Helper()
	p := &process{t: m.net.t, name: m.name, args: args, stderr: filepath.Join(m.net.dir, m.name+".log")}
	p.prepare = func(cmd *exec.Cmd) {
		line := append([]string{program}, p.args...)
		if m.namespace != "" {
			// "ip netns exec" replaces itself with the program, so signals sent to this process reach the program.
			line = append([]string{"ip", "netns", "exec", m.namespace}, line...)
		}
		wrapped := exec.Command(line[0], line[1:]...)
		cmd.Path, cmd.Args = wrapped.Path, wrapped.Args
	}
	return p.start()
}

func (m *netMachine) hostPort(port int) string {
	return cmp.Or(m.loopback[port], fmt.Sprintf("%s:%d", m.addr, port))
}

// namedIn reports whether a text contains an address of the machine.
func (m *netMachine) namedIn(text string) bool {
	for _, hostPort := range m.loopback {
		if strings.Contains(text, hostPort) {
			return true
		}
	}
	return m.namespace != "" && strings.Contains(text, m.addr)
}

func (m *netMachine) url(port int) string { return "http://" + m.hostPort(port) }

// enter moves the calling goroutine to the machine's namespace until the goroutine calls leave. Sockets that are created in between
// remain in that namespace. It is safe to call leave more than once.
func (m *netMachine) enter() (leave func(), err error) {
	if m.namespace == "" {
		return func() {}, nil
	}
	namespace, err := os.Open("/run/netns/" + m.namespace)
	if err != nil {
		return nil, err
	}
	defer namespace.Close()
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	leave = sync.OnceFunc(func() {
		defer home.Close()
		if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(fmt.Sprint("return to the network namespace of the test: ", err))
		}
		runtime.UnlockOSThread()
	})
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// dial connects from the machine to an IP address and port.
func (m *netMachine) dial(ctx context.Context, protocol, addr string) (net.Conn, error) {
	leave, err := m.enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	// Control runs as soon as the socket exists. Leave the namespace at that point, so that no OS thread stays locked while the
	// connection is being established.
	dialer := net.Dialer{Control: func(string, string, syscall.RawConn) error {
		leave()
		return nil
	}}
	return dialer.DialContext(ctx, protocol, addr)
}

// serve runs an HTTP server on the machine until the test ends, and returns its URL.
func (m *netMachine) serve(h http.Handler) string {
	m.net.t.Helper()
	leave, err := m.enter()
	if err != nil {
		m.net.t.Fatal(err)
	}
	ln, err := net.Listen("tcp", m.hostPort(0))
	leave()
	if err != nil {
		m.net.t.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	go func() { _ = srv.Serve(ln) }()
	m.net.t.Cleanup(func() { _ = srv.Close() })
	return "http://" + ln.Addr().String()
}

// tcpFlow is a TCP connection as one machine sees it. The id distinguishes it from a later connection with the same ports.
type tcpFlow struct{ localPort, peerPort, id string }

// flowsTo lists the established TCP connections between the machine and a peer.
func (m *netMachine) flowsTo(peer *netMachine) (flows []tcpFlow) {
	m.net.t.Helper()
	for line := range strings.Lines(m.run("ss", "-Htne", "state", "established", "dst", peer.addr)) {
		fields := strings.Fields(line)
		id := slices.IndexFunc(fields, func(f string) bool { return strings.HasPrefix(f, "sk:") })
		if id < 4 {
			m.net.t.Fatalf("unexpected output of ss: %q", line)
		}
		_, localPort, _ := net.SplitHostPort(fields[2])
		_, peerPort, _ := net.SplitHostPort(fields[3])
		flows = append(flows, tcpFlow{localPort, peerPort, fields[id]})
	}
	return flows
}

// stillOpen returns how many of the given connections to peer are still established on this machine.
func (m *netMachine) stillOpen(peer *netMachine, flows []tcpFlow) int {
	m.net.t.Helper()
	return len(slices.DeleteFunc(m.flowsTo(peer), func(f tcpFlow) bool { return !slices.Contains(flows, f) }))
}

// dropFrom makes the machine discard the packets from a peer that match an nftables expression. An empty expression matches all packets.
// The rule is installed on the receiver, because a rule on the sender would let the sender's kernel notice the loss.
func (m *netMachine) dropFrom(peer *netMachine, match string) {
	m.net.t.Helper()
	m.run("nft", fmt.Sprintf("add rule inet faults input ip saddr %s %s drop", peer.addr, match))
}

// partition discards all packets between two machines.
func (m *netMachine) partition(peer *netMachine) {
	m.net.t.Helper()
	m.dropFrom(peer, "")
	peer.dropFrom(m, "")
}

// dropConnections discards all further packets of the current TCP connections between two machines, like a firewall that has lost its
// state. New connections from other ports still work. It returns the dropped connections.
func (m *netMachine) dropConnections(peer *netMachine) []tcpFlow {
	m.net.t.Helper()
	flows := m.flowsTo(peer)
	if len(flows) == 0 {
		m.net.t.Fatalf("%s has no connection to %s", m.name, peer.name)
	}
	var ports []string
	for _, f := range flows {
		ports = append(ports, f.localPort+" . "+f.peerPort)
	}
	set := "{ " + strings.Join(ports, ", ") + " }"
	m.dropFrom(peer, "tcp dport . tcp sport "+set)
	peer.dropFrom(m, "tcp sport . tcp dport "+set)
	return flows
}

// heal removes all rules that drop packets arriving at the machine.
func (m *netMachine) heal() {
	m.net.t.Helper()
	m.run("nft", "flush chain inet faults input")
}

package e2e

import (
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
	"testing"

	"golang.org/x/sys/unix"
)

// testNetwork is a set of machines, each a network namespace, on a bridge in a further namespace. It changes nothing in the namespace
// of the test process, and is deleted when the test ends.
type testNetwork struct {
	t        *testing.T
	dir      string // for the data and logs of processes
	prefix   string // of the namespace names
	bridge   string // the namespace of the bridge
	machines int
}

// newNetwork creates an empty network. It skips the test unless SIGNPOST_SOAK=1 is set, the user is root, and iproute2 and
// nftables are installed.
func newNetwork(t *testing.T) *testNetwork {
	t.Helper()
	if !soak() || os.Geteuid() != 0 {
		t.Skip("needs SIGNPOST_SOAK=1 and root")
	}
	for _, tool := range []string{"ip", "ss", "nft"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs iproute2 and nftables: %v", err)
		}
	}
	n := &testNetwork{t: t, dir: workDir(t), prefix: "signpost-" + rand.Text()[:6] + "-"}
	n.bridge = n.addNamespace("bridge")
	n.ip("-n", n.bridge, "link", "add", "name", "br0", "up", "type", "bridge")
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

// netMachine is a network namespace with one address. Its ports are its own, so tests may use fixed ones.
type netMachine struct {
	net       *testNetwork
	name      string
	namespace string
	addr      string       // IP address
	client    *http.Client // connects from this machine
}

// addMachine connects a new machine to the network.
func (n *testNetwork) addMachine(name string) *netMachine {
	n.t.Helper()
	n.machines++
	m := &netMachine{net: n, name: name, namespace: n.addNamespace(name), addr: fmt.Sprintf("10.77.0.%d", n.machines)}
	port := fmt.Sprint("port", n.machines)
	n.ip("-n", n.bridge, "link", "add", "name", port, "type", "veth", "peer", "name", "eth0", "netns", m.namespace)
	n.ip("-n", n.bridge, "link", "set", port, "master", "br0", "up")
	n.ip("-n", m.namespace, "address", "add", m.addr+"/24", "dev", "eth0")
	n.ip("-n", m.namespace, "link", "set", "eth0", "up")
	n.ip("-n", m.namespace, "link", "set", "lo", "up")
	m.run("nft", "add table inet faults; add chain inet faults input { type filter hook input priority 0; }")
	m.client = &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: m.dial, MaxIdleConnsPerHost: 256}}
	n.t.Cleanup(m.client.CloseIdleConnections)
	return m
}

// run runs a command on the machine and returns its output.
func (m *netMachine) run(args ...string) string {
	m.net.t.Helper()
	return m.net.ip(append([]string{"netns", "exec", m.namespace}, args...)...)
}

// spawn starts signpost on the machine.
func (m *netMachine) spawn(args ...string) *process {
	m.net.t.Helper()
	p := &process{t: m.net.t, name: m.name, args: args, stderr: filepath.Join(m.net.dir, m.name+".log")}
	p.prepare = func(cmd *exec.Cmd) {
		// ip replaces itself with the command, so signals reach signpost.
		wrapped := exec.Command("ip", append([]string{"netns", "exec", m.namespace}, cmd.Args...)...)
		cmd.Path, cmd.Args = wrapped.Path, wrapped.Args
	}
	return p.start()
}

func (m *netMachine) hostPort(port int) string { return fmt.Sprintf("%s:%d", m.addr, port) }

func (m *netMachine) url(port int) string { return "http://" + m.hostPort(port) }

// inside calls f on a thread in the machine's namespace. Sockets that f creates remain in that namespace.
func (m *netMachine) inside(f func() error) error {
	namespace, err := os.Open("/run/netns/" + m.namespace)
	if err != nil {
		return err
	}
	defer namespace.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine runs on this thread
		err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// dial connects from the machine to an IP address and port.
func (m *netMachine) dial(ctx context.Context, protocol, addr string) (conn net.Conn, err error) {
	err = m.inside(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, protocol, addr)
		return err
	})
	return conn, err
}

// serve runs an HTTP server on the machine until the test ends, and returns its URL.
func (m *netMachine) serve(h http.Handler) string {
	m.net.t.Helper()
	var ln net.Listener
	err := m.inside(func() (err error) {
		ln, err = net.Listen("tcp", m.hostPort(0))
		return err
	})
	if err != nil {
		m.net.t.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	go func() { _ = srv.Serve(ln) }()
	m.net.t.Cleanup(func() { _ = srv.Close() })
	return "http://" + ln.Addr().String()
}

// tcpFlow is a TCP connection as one machine sees it. id tells it from a later connection with the same ports.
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

// stillOpen counts the flows to a peer that the machine has not closed.
func (m *netMachine) stillOpen(peer *netMachine, flows []tcpFlow) int {
	m.net.t.Helper()
	return len(slices.DeleteFunc(m.flowsTo(peer), func(f tcpFlow) bool { return !slices.Contains(flows, f) }))
}

// dropFrom makes the machine discard the packets from a peer that match an nftables expression. An empty one matches all. Packets
// are dropped on arrival, because the sender's kernel would notice a drop on departure.
func (m *netMachine) dropFrom(peer *netMachine, match string) {
	m.net.t.Helper()
	m.run("nft", fmt.Sprintf("add rule inet faults input ip saddr %s %s drop", peer.addr, match))
}

// dropConnections discards all further packets of the current TCP connections between two machines, as a firewall does that has
// lost its state. Connections from other ports work. It returns the dropped connections.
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

// heal removes all faults from the packets that arrive at the machine.
func (m *netMachine) heal() {
	m.net.t.Helper()
	m.run("nft", "flush chain inet faults input")
}

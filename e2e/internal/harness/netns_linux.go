package harness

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

// TestNetwork is a set of simulated machines. Each machine is a network namespace, and a bridge in a separate namespace connects them.
// The network changes nothing in the namespace of the test process, and is deleted when the test ends.
//
// If the process may not create namespaces, the network runs in loopback mode: all machines share the loopback interface, and packets
// cannot be dropped.
type TestNetwork struct {
	T        *testing.T
	Dir      string // for the data and logs of processes
	prefix   string // the common prefix of the namespace names
	Bridge   string // the namespace of the bridge; empty in loopback mode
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

// NeedNamespaces skips the test if this process cannot create the network namespaces that are needed to drop packets.
func NeedNamespaces(t *testing.T) {
	t.Helper()
	if err := probeNamespaces(); err != nil {
		t.Skip(err)
	}
}

// NewNetwork creates an empty network.
func NewNetwork(t *testing.T) *TestNetwork {
	t.Helper()
	n := &TestNetwork{T: t, Dir: WorkDir(t), prefix: "signpost-" + rand.Text()[:6] + "-"}
	if probeNamespaces() == nil {
		n.Bridge = n.addNamespace("bridge")
		n.ip("-n", n.Bridge, "link", "add", "name", "br0", "up", "type", "bridge")
	}
	return n
}

func (n *TestNetwork) ip(args ...string) string {
	n.T.Helper()
	var stderr strings.Builder
	cmd := exec.Command("ip", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		n.T.Fatalf("ip %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

func (n *TestNetwork) addNamespace(name string) string {
	n.T.Helper()
	name = n.prefix + name
	n.ip("netns", "add", name)
	n.T.Cleanup(func() { n.ip("netns", "delete", name) })
	return name
}

// Ports of the daemons in a network.
const (
	NetFindPort = 3000 + iota
	NetIngestPort
	NetAdminPort
	NetGossipPort
	NetMetricsPort
)

// NetMachine is a simulated machine: a network namespace with one IP address. Machines do not share ports, so tests may use fixed ones.
type NetMachine struct {
	Net       *TestNetwork
	Name      string
	Namespace string         // name of the network namespace; empty in loopback mode
	Addr      string         // IP address; never a string prefix of another machine's address, which namedIn relies on
	loopback  map[int]string // in loopback mode, maps each fixed port to the free host:port that replaces it
	Client    *http.Client   // connects from this machine
}

// AddMachine connects a new machine to the network.
func (n *TestNetwork) AddMachine(name string) *NetMachine {
	n.T.Helper()
	n.machines++
	m := &NetMachine{Net: n, Name: name}
	m.Client = &http.Client{Timeout: Patience, Transport: &http.Transport{DialContext: m.Dial, MaxIdleConnsPerHost: 256}}
	n.T.Cleanup(m.Client.CloseIdleConnections)
	if n.Bridge == "" {
		m.Addr = "127.0.0.1"
		m.loopback = make(map[int]string)
		for port := NetFindPort; port <= NetMetricsPort; port++ {
			m.loopback[port] = FreeAddr(n.T)
		}
		return m
	}
	m.Namespace = n.addNamespace(name)
	m.Addr = fmt.Sprintf("10.77.0.%d", 100+n.machines)
	port := fmt.Sprint("port", n.machines)
	n.ip("-n", n.Bridge, "link", "add", "name", port, "type", "veth", "peer", "name", "eth0", "netns", m.Namespace)
	n.ip("-n", n.Bridge, "link", "set", port, "master", "br0", "up")
	n.ip("-n", m.Namespace, "address", "add", m.Addr+"/24", "dev", "eth0")
	n.ip("-n", m.Namespace, "link", "set", "eth0", "up")
	n.ip("-n", m.Namespace, "link", "set", "lo", "up")
	m.Run("nft", "add table inet faults; add chain inet faults input { type filter hook input priority 0; }")
	return m
}

// Run runs a command on the machine and returns its output.
func (m *NetMachine) Run(args ...string) string {
	m.Net.T.Helper()
	return m.Net.ip(append([]string{"netns", "exec", m.Namespace}, args...)...)
}

// Spawn starts a program on the machine.
func (m *NetMachine) Spawn(program string, args ...string) *Process {
	m.Net.T.Helper()
	p := &Process{T: m.Net.T, Name: m.Name, Args: args, Stderr: filepath.Join(m.Net.Dir, m.Name+".log")}
	p.Prepare = func(cmd *exec.Cmd) {
		line := append([]string{program}, p.Args...)
		if m.Namespace != "" {
			// "ip netns exec" replaces itself with the program, so signals sent to this process reach the program.
			line = append([]string{"ip", "netns", "exec", m.Namespace}, line...)
		}
		wrapped := exec.Command(line[0], line[1:]...)
		cmd.Path, cmd.Args = wrapped.Path, wrapped.Args
	}
	return p.Start()
}

// HostPort returns an address in the form host:port.
func (m *NetMachine) HostPort(port int) string {
	return cmp.Or(m.loopback[port], fmt.Sprintf("%s:%d", m.Addr, port))
}

// NamedIn reports whether a text contains an address of the machine.
func (m *NetMachine) NamedIn(text string) bool {
	for _, hostPort := range m.loopback {
		if strings.Contains(text, hostPort) {
			return true
		}
	}
	return m.Namespace != "" && strings.Contains(text, m.Addr)
}

// URL returns the HTTP URL of one of the machine's ports.
func (m *NetMachine) URL(port int) string { return "http://" + m.HostPort(port) }

// Enter moves the calling goroutine to the machine's namespace until the goroutine calls leave. Sockets that are created in between
// remain in that namespace. It is safe to call leave more than once.
func (m *NetMachine) Enter() (leave func(), err error) {
	if m.Namespace == "" {
		return func() {}, nil
	}
	namespace, err := os.Open("/run/netns/" + m.Namespace)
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

// Dial connects from the machine to an IP address and port.
func (m *NetMachine) Dial(ctx context.Context, protocol, addr string) (net.Conn, error) {
	leave, err := m.Enter()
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

// Serve runs an HTTP server on the machine until the test ends, and returns its URL.
func (m *NetMachine) Serve(h http.Handler) string {
	m.Net.T.Helper()
	leave, err := m.Enter()
	if err != nil {
		m.Net.T.Fatal(err)
	}
	ln, err := net.Listen("tcp", m.HostPort(0))
	leave()
	if err != nil {
		m.Net.T.Fatal(err)
	}
	srv := &http.Server{Handler: h}
	go func() { _ = srv.Serve(ln) }()
	m.Net.T.Cleanup(func() { _ = srv.Close() })
	return "http://" + ln.Addr().String()
}

// TcpFlow is a TCP connection as one machine sees it. The id distinguishes it from a later connection with the same ports.
type TcpFlow struct{ localPort, peerPort, id string }

// FlowsTo lists the established TCP connections between the machine and a peer.
func (m *NetMachine) FlowsTo(peer *NetMachine) (flows []TcpFlow) {
	m.Net.T.Helper()
	for line := range strings.Lines(m.Run("ss", "-Htne", "state", "established", "dst", peer.Addr)) {
		fields := strings.Fields(line)
		id := slices.IndexFunc(fields, func(f string) bool { return strings.HasPrefix(f, "sk:") })
		if id < 4 {
			m.Net.T.Fatalf("unexpected output of ss: %q", line)
		}
		_, localPort, _ := net.SplitHostPort(fields[2])
		_, peerPort, _ := net.SplitHostPort(fields[3])
		flows = append(flows, TcpFlow{localPort, peerPort, fields[id]})
	}
	return flows
}

// StillOpen returns how many of the given connections to peer are still established on this machine.
func (m *NetMachine) StillOpen(peer *NetMachine, flows []TcpFlow) int {
	m.Net.T.Helper()
	return len(slices.DeleteFunc(m.FlowsTo(peer), func(f TcpFlow) bool { return !slices.Contains(flows, f) }))
}

// DropFrom makes the machine discard the packets from a peer that match an nftables expression. An empty expression matches all packets.
// The rule is installed on the receiver, because a rule on the sender would let the sender's kernel notice the loss.
func (m *NetMachine) DropFrom(peer *NetMachine, match string) {
	m.Net.T.Helper()
	m.Run("nft", fmt.Sprintf("add rule inet faults input ip saddr %s %s drop", peer.Addr, match))
}

// Partition discards all packets between two machines.
func (m *NetMachine) Partition(peer *NetMachine) {
	m.Net.T.Helper()
	m.DropFrom(peer, "")
	peer.DropFrom(m, "")
}

// DropConnections discards all further packets of the current TCP connections between two machines, like a firewall that has lost its
// state. New connections from other ports still work. It returns the dropped connections.
func (m *NetMachine) DropConnections(peer *NetMachine) []TcpFlow {
	m.Net.T.Helper()
	flows := m.FlowsTo(peer)
	if len(flows) == 0 {
		m.Net.T.Fatalf("%s has no connection to %s", m.Name, peer.Name)
	}
	var ports []string
	for _, f := range flows {
		ports = append(ports, f.localPort+" . "+f.peerPort)
	}
	set := "{ " + strings.Join(ports, ", ") + " }"
	m.DropFrom(peer, "tcp dport . tcp sport "+set)
	peer.DropFrom(m, "tcp sport . tcp dport "+set)
	return flows
}

// Heal removes all rules that drop packets arriving at the machine.
func (m *NetMachine) Heal() {
	m.Net.T.Helper()
	m.Run("nft", "flush chain inet faults input")
}

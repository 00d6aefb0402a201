// Package simnet is an in-memory TCP network with latency and faults, for use in a testing/synctest bubble.
//
// It distinguishes the failures that look different to a program:
//
//   - A killed process resets its connections, and its machine refuses new ones.
//   - A hung process accepts connections, but sends and receives nothing until it resumes.
//   - A cut link drops packets. Dials time out, and connections stall or, with keep-alive probes, fail.
//
// Buffers are unlimited, so writes block only on a throttled link.
package simnet

import (
	"context"
	"hash/fnv"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	seed uint64

	mu        sync.Mutex // guards all state of the network, its hosts and their connections
	listeners map[netip.AddrPort]*Listener
	conns     map[*conn]struct{}
	cuts      map[Link]time.Time // when each link was cut
	bandwidth map[Link]int       // bytes per second, of the throttled links
	traffic   map[Link]int       // bytes that each link has carried
	names     map[string][]netip.Addr
	offline   map[netip.Addr]bool
}

// Link stands for the connections that From opens to To. A zero address matches every host.
type Link struct{ From, To netip.Addr }

// New returns an empty network. The seed determines the latency of each link.
func New(seed uint64) *Network {
	return &Network{
		seed:      seed,
		listeners: make(map[netip.AddrPort]*Listener),
		conns:     make(map[*conn]struct{}),
		cuts:      make(map[Link]time.Time),
		bandwidth: make(map[Link]int),
		traffic:   make(map[Link]int),
		offline:   make(map[netip.Addr]bool),
		names:     make(map[string][]netip.Addr),
	}
}

// SetName replaces the addresses of a DNS name.
func (n *Network) SetName(name string, addrs ...netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = addrs
}

// Throttle limits each connection that one host opens to another, in both directions. A rate of 0 removes the limit.
// Writes then take virtual time, so a writer must not hold a mutex that another goroutine waits for.
func (n *Network) Throttle(from, to netip.Addr, bytesPerSecond int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bandwidth[Link{from, to}] = bytesPerSecond
}

// Traffic returns the number of bytes that the connections from one address to another have carried, in both directions.
func (n *Network) Traffic(from, to netip.Addr) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic[Link{from, to}]
}

// Cut drops all packets of a link until it is mended.
func (n *Network) Cut(link Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, cut := n.cuts[link]; cut {
		return
	}
	since := time.Now()
	n.cuts[link] = since
	for c := range n.conns {
		if !c.dialed || c.host.KeepAlive == 0 || c.peer.host.KeepAlive == 0 || !slices.Contains(c.link.patterns(), link) {
			continue
		}
		time.AfterFunc(c.host.KeepAlive, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.cuts[link].Equal(since) {
				c.end(syscall.ETIMEDOUT, syscall.ECONNRESET)
			}
		})
	}
}

// Mend restores the cut links for which match returns true.
func (n *Network) Mend(match func(Link) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for link := range n.cuts {
		if match(link) {
			delete(n.cuts, link)
		}
	}
	n.wakeAll()
}

// IsCut reports whether a link drops packets.
func (n *Network) IsCut(link Link) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isCut(link)
}

// patterns returns the links whose cut affects l. No cut affects the connections within a machine.
func (l Link) patterns() []Link {
	if l.From == l.To {
		return nil
	}
	return []Link{l, {From: l.From}, {To: l.To}}
}

func (n *Network) isCut(link Link) bool {
	return len(n.cuts) > 0 && slices.ContainsFunc(link.patterns(), func(l Link) bool { return !n.cuts[l].IsZero() })
}

func (n *Network) wakeAll() {
	for c := range n.conns {
		c.changed.Broadcast()
	}
}

// latency returns the one-way delay between two hosts. It differs between links, so that few events are simultaneous and
// their order rarely depends on the Go scheduler.
func (n *Network) latency(from, to *Host) time.Duration {
	h := fnv.New64a()
	h.Write(from.Addr.AsSlice())
	h.Write(to.Addr.AsSlice())
	mixed := (h.Sum64() ^ n.seed) * 0x9e3779b97f4a7c15
	return from.Distance + to.Distance + 100*time.Microsecond + time.Duration(mixed>>32)%time.Millisecond
}

// Host is one process on a machine. A restarted process needs a new Host. Set the exported fields before using it.
type Host struct {
	Addr netip.Addr
	// Distance is added to the latency of the host's connections.
	Distance time.Duration
	// KeepAlive is the time after which a connection over a cut link fails. It applies if both hosts set it.
	KeepAlive time.Duration

	net          *Network
	killed, hung bool
	lastPort     uint16
}

// NewHost returns a process at the given address.
func (n *Network) NewHost(addr netip.Addr) *Host { return &Host{Addr: addr, net: n} }

// Kill resets the host's connections and closes its ports. Its goroutines may continue, but can reach nobody.
func (h *Host) Kill() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.killed = true
	for c := range h.net.conns {
		if c.host == h {
			if h.hung {
				c.peer.incoming = nil // a hung process has not really sent this data
			}
			c.end(net.ErrClosed, syscall.ECONNRESET)
		}
	}
	h.hung = false
}

// SetHung stops or resumes all traffic of the host.
func (h *Host) SetHung(hung bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.hung = hung
	h.net.wakeAll()
}

// LookupNetIP returns the addresses that SetName has given to a name.
func (h *Host) LookupNetIP(_ context.Context, _, name string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{addr}, nil
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if addrs := h.net.names[strings.TrimSuffix(name, ".")]; len(addrs) > 0 {
		return slices.Clone(addrs), nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// LookupSRV fails, because the network has no SRV records.
func (h *Host) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	return "", nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// Dialer returns a function that opens connections from this host.
func (h *Host) Dialer(timeout time.Duration) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		name, port, _ := net.SplitHostPort(addr)
		addrs, err := h.LookupNetIP(ctx, "ip", name)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
		}
		to, err := netip.ParseAddrPort(net.JoinHostPort(addrs[0].String(), port))
		for pause := 500 * time.Microsecond; err == nil; pause = time.Second { // TCP repeats a lost SYN
			select {
			case <-ctx.Done():
				err = ctx.Err()
			case <-time.After(pause):
				var c *conn
				if c, err = h.connect(to); c != nil {
					return c, nil
				}
			}
		}
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
}

// connect makes one attempt to connect. It returns neither a connection nor an error if the packet was lost.
func (h *Host) connect(to netip.AddrPort) (*conn, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	link := Link{h.Addr, to.Addr()}
	source := h.Addr
	switch {
	case loopback.Contains(link.To) || link.To == bridge:
		source, link.To = link.To, h.Addr
	case n.offline[h.Addr]:
		return nil, os.NewSyscallError("connect", syscall.ENETUNREACH)
	case n.offline[link.To]:
		return nil, nil
	}
	if !h.killed && (h.hung || n.isCut(link)) {
		return nil, nil
	}
	ln := n.listeners[netip.AddrPortFrom(link.To, to.Port())]
	if h.killed || ln == nil || ln.killed || ln.closed {
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	h.lastPort++
	latency := n.latency(h, ln.Host)
	client := newConn(h, netip.AddrPortFrom(source, 1<<15|h.lastPort), link, latency)
	server := newConn(ln.Host, to, link, latency)
	client.dialed = true
	client.peer, server.peer = server, client
	ln.backlog = append(ln.backlog, server)
	ln.changed.Broadcast()
	return client, nil
}

// Listener is a net.Listener.
type Listener struct {
	*Host
	addr    netip.AddrPort
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

// Listen opens a port, and takes it over from any earlier process.
func (h *Host) Listen(port uint16) *Listener {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	ln := &Listener{Host: h, addr: netip.AddrPortFrom(h.Addr, port), changed: sync.NewCond(&h.net.mu)}
	if !h.killed {
		h.net.listeners[ln.addr] = ln
	}
	return ln
}

// ListenOnAll is like Listen, but the listener reports the address 0.0.0.0, so that its owner must find out the host's address.
func (h *Host) ListenOnAll(port uint16) *Listener {
	ln := h.Listen(port)
	ln.addr = netip.AddrPortFrom(netip.IPv4Unspecified(), port)
	return ln
}

// Accept implements net.Listener.
func (ln *Listener) Accept() (net.Conn, error) {
	ln.net.mu.Lock()
	defer ln.net.mu.Unlock()
	for !ln.closed {
		if len(ln.backlog) > 0 {
			c := ln.backlog[0]
			ln.backlog = ln.backlog[1:]
			return c, nil
		}
		ln.changed.Wait()
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (ln *Listener) Close() error {
	ln.net.mu.Lock()
	defer ln.net.mu.Unlock()
	ln.closed = true
	for _, c := range ln.backlog {
		c.end(net.ErrClosed, syscall.ECONNRESET)
	}
	ln.changed.Broadcast()
	return nil
}

// Addr implements net.Listener.
func (ln *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(ln.addr) }

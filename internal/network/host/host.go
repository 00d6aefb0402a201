// Package host describes how a daemon reaches other machines.
//
// The indexer, the assigner and the frontend each have a constructor named OpenOn that takes a [Host]. Other modules cannot name that
// type, so those constructors are not part of the promised API. signpost serve uses them to supply a member's credentials, and the
// simulator to supply its network. There is no global state, so any number of pools can run in one process.
package host

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/signpost-index/signpost/internal/base/advice"
)

// DialFunc is the type of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// Host is the machine on which a daemon runs. The zero value is the real machine, without the credentials of a pool.
type Host struct {
	// Simulated replaces the network of the operating system. It may be nil.
	Simulated Network
	// DialPool makes TLS connections with the credentials of a member that has joined its pool with a token. It may be nil.
	DialPool DialFunc
	// Detour returns a URL at which a third member passes announces on to the given URL, or "". It also reports whether the direct
	// link is known to fail. It may be nil.
	Detour func(announceURL string) (via string, linkFails bool)
	// Advice says how an operator's commands on this machine reach the daemon.
	Advice advice.Setup
	// WantedReplicas is set for an assigner whose number of replicas is limited to the number of machines. It is the number that
	// applies once the pool has enough machines.
	WantedReplicas int
	// PoolSettings returns the settings that the machines of a joined pool share, by the names of their flags. It may be nil.
	PoolSettings func() map[string]PoolSetting
}

// PoolSetting describes a setting to an operator.
type PoolSetting struct {
	Value  string
	Origin string // "default", or a phrase that names the machine
}

// Network returns the machine's network.
func (h Host) Network() Network {
	if h.Simulated != nil {
		return h.Simulated
	}
	return system{net.DefaultResolver}
}

// Network is one machine's view of a network.
type Network interface {
	// Dialer returns a function that opens TCP connections, and gives up after the timeout.
	Dialer(timeout time.Duration) DialFunc
	// LookupNetIP and LookupSRV are like the methods of net.Resolver.
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
	// InterfaceAddrs returns the addresses of the machine's interfaces.
	InterfaceAddrs() ([]netip.Addr, error)
	// SourceAddr returns the local address of the route to a host:port. It sends nothing to that host.
	SourceAddr(peer string) (netip.Addr, error)
	// IsRoutable reports whether an address can identify a machine to others, unlike a loopback or link-local address.
	IsRoutable(netip.Addr) bool
}

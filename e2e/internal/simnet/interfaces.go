package simnet

import (
	"net/netip"
	"syscall"
)

var (
	// loopback is the part of 127.0.0.0/8 that keeps its usual meaning. Hosts have addresses in the rest, so that a connection that
	// bypasses the simulated network cannot leave the real machine.
	loopback = netip.MustParsePrefix("127.0.0.0/24")
	// bridge is a second address of every machine, like that of Docker's bridge. It looks routable, but leads only to the machine itself.
	bridge = netip.MustParseAddr("127.0.17.1")
)

// SetOffline takes a machine's address away, as before DHCP has assigned it, or gives it back. It affects only new connections.
func (n *Network) SetOffline(addr netip.Addr, offline bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.offline[addr] = offline
}

// IsOffline reports whether SetOffline has taken a machine off the network.
func (n *Network) IsOffline(addr netip.Addr) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.offline[addr]
}

func (h *Host) isOffline() bool { return h.net.IsOffline(h.Addr) }

// InterfaceAddrs returns the addresses of the host's machine.
func (h *Host) InterfaceAddrs() ([]netip.Addr, error) {
	if h.isOffline() {
		return []netip.Addr{bridge}, nil
	}
	return []netip.Addr{h.Addr, bridge}, nil
}

// SourceAddr returns the host's address, unless it is offline.
func (h *Host) SourceAddr(string) (netip.Addr, error) {
	if h.isOffline() {
		return netip.Addr{}, syscall.ENETUNREACH
	}
	return h.Addr, nil
}

// IsRoutable reports whether an address looks like that of a host.
func (h *Host) IsRoutable(addr netip.Addr) bool { return addr.IsLoopback() && !loopback.Contains(addr) }

// Package simulated is the seam through which the simulator in e2e/sim replaces a daemon's network.
//
// Every daemon receives listeners from its caller. A simulated listener also implements [Network], and the daemon then
// makes its outgoing connections and DNS queries there. The seam thus needs no setting and no global state, and any
// number of pools can run in one process. An indexer gets its store's file system in the same way.
package simulated

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// Network is one machine's view of a simulated network.
type Network interface {
	// SimulatedDialer returns a replacement for the DialContext method of a net.Dialer with the given timeout.
	SimulatedDialer(timeout time.Duration) func(ctx context.Context, network, addr string) (net.Conn, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// NetworkOf returns the simulated network of a listener, or nil if the listener is real or nil.
func NetworkOf(ln net.Listener) Network {
	n, _ := ln.(Network)
	return n
}

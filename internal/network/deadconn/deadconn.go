// Package deadconn keeps HTTP clients from using connections that were dropped silently, for example by a firewall or a
// NAT that lost its state.
//
// Two mechanisms complement each other. With [Probe], the kernel closes a connection whose packets are no longer
// acknowledged. Probe does not detect a connection that a proxy accepts but no longer forwards, so [Guard] also
// discards the idle connections to a server after a request to it has timed out. Neither interrupts a request to a
// server that is merely slow to respond.
package deadconn

import (
	"context"
	"net"
	"time"
)

// Timeout is how long the peer's kernel may be unresponsive before a probed connection is closed.
const Timeout = 4 * time.Second

// probeInterval is the time between TCP keep-alive probes on a connection without traffic.
const probeInterval = time.Second

// DialFunc is the type of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// Probe returns a dial function whose connections fail when the peer has acknowledged nothing for [Timeout].
//
// On Linux the connections also fail when the peer leaves its receive buffer full for that long; see
// [AllowBackpressure]. On other systems, a dead connection is detected only if it has no unacknowledged data.
func Probe(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if tcp := tcpOf(conn); err == nil && tcp != nil {
			// Ignore the error: the connection still works on a system that does not support these options.
			_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
				Enable:   true,
				Idle:     probeInterval,
				Interval: probeInterval,
				Count:    int(Timeout/probeInterval) - 1,
			})
			setUserTimeout(tcp, Timeout)
		}
		return conn, err
	}
}

// AllowBackpressure lets the peer stop reading for any length of time on a connection that was dialed with [Probe]. The
// kernel then no longer closes the connection promptly if sent data does not arrive, so the caller must detect that
// failure.
func AllowBackpressure(conn net.Conn) {
	if tcp := tcpOf(conn); tcp != nil {
		setUserTimeout(tcp, 0)
	}
}

// tcpOf returns the TCP connection that carries conn, or nil if there is none.
func tcpOf(conn net.Conn) *net.TCPConn {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok { // TLS, or fastpath.RawConn
		return tcpOf(wrapper.NetConn())
	}
	tcp, _ := conn.(*net.TCPConn)
	return tcp
}

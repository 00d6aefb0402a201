// Package fair shares a server's limited resources among its clients. No client has a fixed limit, because a load balancer may rightly use
// all of a resource. When a resource runs out, the client that uses most of it loses:
//
//   - [Conns] limits the connections of a listener.
//   - [LimitStreams] limits the requests on its HTTP/2 connections.
//   - [Slots] limits requests that may last long, such as long polls.
//   - [Queue] limits short operations, and lets the clients that wait for one take turns.
//
// A client is an IPv4 address or an IPv6 /64. Slots and Queue take it from the request's context (see [WithClient]). All types are safe
// for concurrent use.
package fair

import (
	"context"
	"net/netip"
)

// clientBits is the length of the IPv6 prefix that identifies a client. A single host usually controls an entire /64.
const clientBits = 64

// ClientAt returns the client that has the given address: an IPv4 address, or the first address of an IPv6 /64.
func ClientAt(addr netip.Addr) netip.Addr {
	addr = addr.Unmap()
	if !addr.Is6() {
		return addr
	}
	prefix, _ := addr.Prefix(clientBits) // fails only for an invalid length
	return prefix.Addr()
}

type clientKey struct{}

// WithClient returns a context for work that is done for the given client.
func WithClient(ctx context.Context, client netip.Addr) context.Context {
	return context.WithValue(ctx, clientKey{}, client)
}

// Client returns the client from WithClient. The server's own work, and transports without IP addresses, share the zero address.
func Client(ctx context.Context) netip.Addr {
	client, _ := ctx.Value(clientKey{}).(netip.Addr)
	return client
}

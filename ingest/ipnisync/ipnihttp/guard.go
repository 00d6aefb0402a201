package ipnihttp

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	manet "github.com/multiformats/go-multiaddr/net"
)

// global6 contains all public IPv6 unicast addresses. NAT64 (64:ff9b::/96 and 64:ff9b:1::/48), unique local,
// link-local, loopback and multicast addresses are outside it.
//
// special lists the non-public address ranges within global6. It also lists one IPv4 range that the lists of package
// manet do not cover completely.
//
// Source: the IANA registries of IPv6 Global Unicast Address Assignments and of Special-Purpose Addresses.
var (
	global6 = netip.MustParsePrefix("2000::/3")
	special = []netip.Prefix{
		netip.MustParsePrefix("192.0.0.0/24"),  // protocol assignments, and the metadata service of some clouds
		netip.MustParsePrefix("2001::/23"),     // protocol assignments, and Teredo, which embeds IPv4
		netip.MustParsePrefix("2001:db8::/32"), // documentation
		netip.MustParsePrefix("2002::/16"),     // 6to4, which embeds IPv4
		netip.MustParsePrefix("3fff::/20"),     // documentation
	}
)

// IsPublic reports whether ip is an ordinary unicast address on the public Internet. An IPv4-mapped IPv6 address is
// treated as IPv4.
//
// This is an implementation detail of Signpost.
func IsPublic(ip netip.Addr) bool {
	ip = ip.Unmap()
	if slices.ContainsFunc(special, func(block netip.Prefix) bool { return block.Contains(ip) }) {
		return false
	}
	if ip.Is4() {
		in := func(block *net.IPNet) bool { return block.Contains(ip.AsSlice()) }
		return !slices.ContainsFunc(manet.Private4, in) && !slices.ContainsFunc(manet.Unroutable4, in)
	}
	return global6.Contains(ip)
}

// refusePrivate is a net.Dialer.ControlContext function that blocks non-public addresses. It runs immediately before
// each connection, after DNS resolution and for every redirect, so DNS rebinding cannot bypass it.
func refusePrivate(_ context.Context, network, address string, _ syscall.RawConn) error {
	addr, err := netip.ParseAddrPort(address)
	if err != nil || network != "tcp4" && network != "tcp6" {
		return fmt.Errorf("%w: %s %s", ErrPrivateAddress, network, address)
	}
	if !IsPublic(addr.Addr()) {
		return fmt.Errorf("%w: %s", ErrPrivateAddress, addr.Addr())
	}
	return nil
}

// clientFor returns the client that connects to a host from a publisher's address; see ClientConfig.Local.
func (c *Client) clientFor(host string) *Client {
	if c.local == nil {
		return c
	}
	if ip, err := netip.ParseAddr(host); host == "localhost" || err == nil && !IsPublic(ip) {
		return c.local
	}
	return c
}

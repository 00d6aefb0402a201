package liveness

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// network is the kind of a publisher's address. An indexer can lose its uplink and still reach local publishers, or the reverse.
type network uint8

const (
	publicNetwork network = iota
	privateNetwork
	numNetworks
)

func (n network) String() string { return [...]string{"public", "private"}[n] }

// resolveTimeout limits the resolution of one name.
const resolveTimeout = 5 * time.Second

// A Resolver looks up host names, as net.Resolver does.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// apparentNetwork classifies an address by its text. If the address has a name that may nevertheless resolve to a private IP address, it
// also returns that name.
func apparentNetwork(addr multiaddr.Multiaddr) (_ network, name string) {
	if len(addr) == 0 {
		return publicNetwork, ""
	}
	host := addr[0].Value()
	if ip, err := netip.ParseAddr(host); err == nil {
		if ipnihttp.IsPublic(ip) {
			return publicNetwork, ""
		}
		return privateNetwork, ""
	}
	if !manet.IsPublicAddr(addr) || !strings.Contains(host, ".") {
		return privateNetwork, ""
	}
	return publicNetwork, host
}

// networkOf classifies an address. A name that cannot be resolved counts as public. resolver is nil if names always lead to public
// addresses, because the indexer refuses all others.
func networkOf(ctx context.Context, resolver Resolver, addr multiaddr.Multiaddr) network {
	apparent, name := apparentNetwork(addr)
	if name == "" || resolver == nil {
		return apparent
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ips, _ := resolver.LookupNetIP(ctx, "ip", name)
	if slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !ipnihttp.IsPublic(ip) }) {
		return privateNetwork
	}
	return publicNetwork
}

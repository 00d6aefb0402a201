package selection

import (
	"slices"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// Dialable returns the addresses that clients can dial. Private and loopback addresses are among them only if allowPrivate is true. It
// overwrites the given slice.
func Dialable(addrs []multiaddr.Multiaddr, allowPrivate bool) []multiaddr.Multiaddr {
	return slices.DeleteFunc(addrs, func(a multiaddr.Multiaddr) bool {
		if ip, err := manet.ToIP(a); err == nil && ip.To4() != nil {
			a, _ = manet.FromIP(ip) // normalize an IPv4-mapped IPv6 address
		}
		return manet.IsIPUnspecified(a) || !allowPrivate && manet.IsPrivateAddr(a)
	})
}

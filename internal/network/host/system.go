package host

import (
	"net"
	"net/netip"
	"time"
)

// system is the Network of the operating system.
type system struct{ *net.Resolver }

func (system) Dialer(timeout time.Duration) DialFunc {
	return (&net.Dialer{Timeout: timeout}).DialContext
}

func (system) InterfaceAddrs() (own []netip.Addr, err error) {
	addrs, err := net.InterfaceAddrs()
	for _, addr := range addrs {
		if prefix, err := netip.ParsePrefix(addr.String()); err == nil {
			own = append(own, prefix.Addr())
		}
	}
	return own, err
}

func (system) SourceAddr(peer string) (netip.Addr, error) {
	// Connecting a UDP socket selects a route, and sends nothing.
	conn, err := net.Dial("udp", peer)
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
}

func (system) IsRoutable(addr netip.Addr) bool { return addr.IsGlobalUnicast() }

package membership

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// blameLoopback puts the probable cause in front of a failure to join or to be reached, if this machine's pool port listens only on
// loopback although its peers are elsewhere. The failure itself points at a peer or a firewall. Other errors are returned unchanged.
func (m *Member) blameLoopback(ctx context.Context, err error) error {
	if err == nil || m.cfg.Listener == nil {
		return err
	}
	bound := addrPortOf(m.cfg.Listener.Addr())
	isLocalhost := bound.Addr() == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || bound.Addr() == netip.IPv6Loopback()
	behindTunnel := isLocalhost && m.cfg.Advertise != ""
	if !bound.Addr().IsLoopback() || behindTunnel || !m.hasRemotePeer(ctx) {
		return err
	}
	return fmt.Errorf("this machine's pool port listens only on the loopback address %s, which other machines cannot reach; "+
		"give --listen-pool this machine's IP address, or only :%d: %w", bound.Addr(), bound.Port(), err)
}

// hasRemotePeer reports whether any known address is not on loopback.
func (m *Member) hasRemotePeer(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	return slices.ContainsFunc(m.knownAddresses(ctx), func(address string) bool {
		name, _, _ := net.SplitHostPort(address)
		ips, _ := m.cfg.Host.Network().LookupNetIP(ctx, "ip", name) // an unknown name is not that of this machine
		return !slices.ContainsFunc(ips, netip.Addr.IsLoopback)
	})
}

package membership

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/network/host"
)

// DefaultPort is the default pool port.
const DefaultPort = "3002"

// ParseAddress returns the canonical host:port of a pool port. It accepts a host alone, or a URL without a path.
func ParseAddress(text string) (string, error) { return parseAddress(text, DefaultPort) }

func parseAddress(text, defaultPort string) (string, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
		text = "[" + text + "]"
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	errForm := errors.New("give HOST or HOST:PORT, such as 10.0.0.1:" + DefaultPort)
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return "", errForm
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), defaultPort), 10, 16)
	if err != nil || port == 0 {
		return "", errForm
	}
	if ip, err := netip.ParseAddr(u.Hostname()); err == nil && ip.IsUnspecified() {
		return "", errors.New("it names no machine; " + errForm.Error())
	}
	return net.JoinHostPort(u.Hostname(), strconv.FormatUint(port, 10)), nil
}

// addrPortOf returns the IP address and the port of a TCP or UDP address.
func addrPortOf(addr net.Addr) netip.AddrPort {
	parsed, _ := netip.ParseAddrPort(addr.String()) // both kinds have this form
	return netip.AddrPortFrom(parsed.Addr().Unmap(), parsed.Port())
}

// localAddress returns the address at which this machine reaches one of its listeners.
func localAddress(ln net.Listener) string {
	bound := addrPortOf(ln.Addr())
	if bound.Addr().IsUnspecified() {
		bound = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), bound.Port())
	}
	return bound.String()
}

// fixedAddress returns the address that the operator has given to the pool port, or "" if the machine detects it.
func (cfg Config) fixedAddress() (string, error) {
	bound := addrPortOf(cfg.Listener.Addr())
	switch {
	case cfg.Advertise != "":
		return parseAddress(cfg.Advertise, strconv.Itoa(int(bound.Port())))
	case bound.Addr().IsUnspecified():
		return "", nil
	}
	return bound.String(), nil
}

// candidates returns at least one address at which the given peers may reach this machine. In order of preference, these are the fixed
// address, the listed one if an interface still has it, and those through which this machine reaches the peers. Failing that, it
// guesses.
func (m *Member) candidates(peers []string) (addresses []string) {
	if m.fixedAddress != "" {
		return []string{m.fixedAddress}
	}
	add := func(ip netip.Addr) {
		address := netip.AddrPortFrom(ip, addrPortOf(m.cfg.Listener.Addr()).Port()).String()
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	network := m.cfg.Host.Network()
	own := interfaceAddresses(network)
	if listed, err := netip.ParseAddrPort(m.listedAddress()); err == nil && slices.Contains(own, listed.Addr()) {
		add(listed.Addr())
	}
	for _, peer := range peers {
		if ip, err := network.SourceAddr(peer); err == nil && network.IsRoutable(ip) {
			add(ip)
		}
	}
	if len(addresses) == 0 {
		add(append(own, netip.AddrFrom4([4]byte{127, 0, 0, 1}))[0])
	}
	return addresses
}

// joinAddresses returns Config.Join. It replaces a name that stands for several machines with their addresses, because a connection
// to the name would reach only one of them, which may be this one.
func (m *Member) joinAddresses(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	lists, _ := fetch.All(m.cfg.Join, maxExchanges, func(address string) (expanded []string, _ error) {
		name, port, _ := net.SplitHostPort(address)
		ips, _ := m.cfg.Host.Network().LookupNetIP(ctx, "ip", name) // the connection reports an unknown name
		hasIPv4 := slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() })
		for _, ip := range ips {
			if ip.Unmap().Is4() == hasIPv4 && len(expanded) < maxExchanges {
				expanded = append(expanded, net.JoinHostPort(ip.Unmap().String(), port))
			}
		}
		if len(expanded) < 2 {
			return []string{address}, nil
		}
		return expanded, nil
	})
	return slices.Concat(lists...)
}

// knownAddresses returns every address at which a member may respond. That includes this machine's listed address, which another
// machine may have now.
func (m *Member) knownAddresses(ctx context.Context) []string {
	addresses := m.joinAddresses(ctx)
	for _, machine := range m.Directory().Machines {
		if !slices.Contains(addresses, machine.Address) {
			addresses = append(addresses, machine.Address)
		}
	}
	return addresses
}

// interfaceAddresses returns the addresses at which other machines may reach this one, those of IPv4 first.
func interfaceAddresses(network host.Network) []netip.Addr {
	own, _ := network.InterfaceAddrs() // without them, the caller falls back to loopback
	own = slices.DeleteFunc(own, func(addr netip.Addr) bool { return !network.IsRoutable(addr) })
	slices.SortStableFunc(own, func(a, b netip.Addr) int { return cmp.Compare(a.BitLen(), b.BitLen()) })
	return own
}

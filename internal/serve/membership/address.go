package membership

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/signpost-index/signpost/internal/host"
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

// choosesAddress reports whether the machine has several addresses to choose from for its pool port.
func (cfg Config) choosesAddress() bool {
	return cfg.Advertise == "" && addrPortOf(cfg.Listener.Addr()).Addr().IsUnspecified()
}

// address returns the address at which the other machines reach this one. In order of preference, that is the advertised address,
// the one to which the listener is bound, the previous one, or the one through which this machine reaches a peer. A machine without
// peers guesses, and corrects the guess when the first one joins.
func (cfg Config) address(previous string, peers []string) (string, error) {
	bound := addrPortOf(cfg.Listener.Addr())
	if cfg.Advertise != "" {
		return parseAddress(cfg.Advertise, strconv.Itoa(int(bound.Port())))
	}
	if !cfg.choosesAddress() {
		return bound.String(), nil
	}
	network := cfg.Host.Network()
	own := interfaceAddresses(network)
	var candidates []netip.Addr
	if saved, err := netip.ParseAddrPort(previous); err == nil && slices.Contains(own, saved.Addr()) {
		candidates = append(candidates, saved.Addr())
	}
	for _, peer := range peers {
		if len(candidates) > 0 {
			break
		}
		if ip, err := network.SourceAddr(peer); err == nil && network.IsRoutable(ip) {
			candidates = append(candidates, ip)
		}
	}
	candidates = append(append(candidates, own...), netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	return netip.AddrPortFrom(candidates[0], bound.Port()).String(), nil
}

// interfaceAddresses returns the addresses at which other machines may reach this one, those of IPv4 first.
func interfaceAddresses(network host.Network) []netip.Addr {
	own, _ := network.InterfaceAddrs() // without them, the caller falls back to loopback
	own = slices.DeleteFunc(own, func(addr netip.Addr) bool { return !network.IsRoutable(addr) })
	slices.SortStableFunc(own, func(a, b netip.Addr) int { return cmp.Compare(a.BitLen(), b.BitLen()) })
	return own
}

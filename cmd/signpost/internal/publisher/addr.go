package publisher

import (
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// ParseAddr parses a multiaddr or a URL. A URL is converted to a multiaddr that always includes the port. Clients built
// with boxo before v0.38, such as Kubo and gateways, skip addresses without a port.
func ParseAddr(text string) (multiaddr.Multiaddr, error) {
	if strings.HasPrefix(text, "/") {
		return multiaddr.NewMultiaddr(text)
	}
	u, err := url.Parse(userinput.URL(text))
	if err != nil {
		return nil, err
	}
	if port := map[string]string{"http": "80", "https": "443"}[u.Scheme]; port != "" && u.Host != "" && u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), port)
	}
	return ipnisync.FromURL(u)
}

// warnOfUnusableAddrs warns about each provider address to which no client can connect.
func warnOfUnusableAddrs(addrs []multiaddr.Multiaddr, say *Reporter) {
	for _, addr := range addrs {
		if missing := missingFromAddr(addr); missing != "" {
			say.trouble(fmt.Errorf("warning: the provider address %s names no %s, so clients cannot connect to it; "+
				"set --%s to the node's public address, not the one that it listens on", addr, missing, cliflag.ProviderAddr))
		}
	}
}

// missingFromAddr returns "machine" or "port" if addr does not identify one, and otherwise "". Private and loopback addresses are
// valid, because a private index serves them.
func missingFromAddr(addr multiaddr.Multiaddr) string {
	for n, component := range addr {
		switch component.Code() {
		case multiaddr.P_IP4, multiaddr.P_IP6, multiaddr.P_DNS, multiaddr.P_DNS4, multiaddr.P_DNS6:
			if ip := net.ParseIP(component.Value()); ip.IsUnspecified() || ip.IsMulticast() || ip.Equal(net.IPv4bcast) {
				return "machine"
			}
		case multiaddr.P_TCP, multiaddr.P_UDP, multiaddr.P_UNIX, multiaddr.P_HTTP, multiaddr.P_HTTPS, multiaddr.P_CIRCUIT:
			if n == 0 {
				return "machine"
			}
			if component.Value() == "0" {
				return "port"
			}
		}
	}
	return ""
}

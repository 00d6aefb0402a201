package publisher

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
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
	return ipnihttp.FromURL(u)
}

// warnOfUnusableAddrs warns about advertised addresses that the clients of o's indexes cannot use.
func (s *Server) warnOfUnusableAddrs(ctx context.Context, o Order, say *Reporter) {
	addrs := s.advertisedAddrs(ctx)
	if len(addrs) == 0 { // nothing is published yet
		addrs, _ = parseAddrs(s.providerAddrs(o))
	}
	warn := func(format string, args ...any) { say.trouble(fmt.Errorf("warning: "+format, args...)) }
	for _, addr := range addrs {
		if missing := missingFromAddr(addr); missing != "" {
			warn("the provider address %s names no %s, so clients cannot connect to it; "+
				"set --%s to the node's public address, not the one that it listens on", addr, missing, cliflag.ProviderAddr)
		}
	}
	addrs = slices.DeleteFunc(addrs, func(a multiaddr.Multiaddr) bool { return !isComplete(a) })
	if len(addrs) == 0 {
		return
	}
	all := strings.Join(text.All(addrs), " ")

	// Clients are at least as far away as the indexes, whose distance shows in their addresses and in that of the chain.
	var clients scope
	for _, to := range slices.Concat(o.Announce, text.All(s.Addrs)) {
		if addr, err := ParseAddr(to); err == nil && to != toGossip {
			clients = max(clients, scopeOf(addr))
		}
	}
	if own := widestScope(addrs); own == scopeMachine && clients > scopeMachine || own == scopeNetwork && clients == scopePublic {
		warn("the provider has only loopback or private addresses (%s), which remote clients cannot use and a public index omits; set --%s",
			all, cliflag.ProviderAddr)
	}

	needsHTTP := func(c publish.Content) bool {
		return o.awaited[string(c.ContextID)] && slices.Equal(metadata.Protocols(c.Metadata), []string{metadata.IPFSGatewayHTTP.String()})
	}
	if !slices.ContainsFunc(text.All(addrs), isHTTPAddr) && slices.ContainsFunc(s.Publisher.Contents(), needsHTTP) {
		warn("the content is advertised only for HTTP, so clients cannot fetch it from %s; give an HTTP --%s, or change the protocol "+
			"with --%s", all, cliflag.ProviderAddr, cliflag.UpdateMetadata)
	}
}

// A scope says from where an address can be reached.
type scope int

const (
	scopeMachine scope = iota // loopback
	scopeNetwork              // private, link-local or reserved
	scopeNamed                // a DNS name, which may be private or public
	scopePublic
)

func scopeOf(addr multiaddr.Multiaddr) scope {
	host := addr[0].Value()
	ip, err := netip.ParseAddr(host)
	switch {
	case userinput.LocalHost(host):
		return scopeMachine
	case addr[0].Code() == multiaddr.P_IP6ZONE:
		return scopeNetwork
	case err != nil:
		return scopeNamed
	case ipnihttp.IsPublic(ip):
		return scopePublic
	}
	return scopeNetwork
}

func widestScope(addrs []multiaddr.Multiaddr) (widest scope) {
	for _, addr := range addrs {
		widest = max(widest, scopeOf(addr))
	}
	return widest
}

func isLoopback(addr multiaddr.Multiaddr) bool { return scopeOf(addr) == scopeMachine }

// isComplete reports whether addr identifies a machine and a port.
func isComplete(addr multiaddr.Multiaddr) bool { return missingFromAddr(addr) == "" }

// missingFromAddr returns "machine" or "port" if addr does not identify one, and otherwise "". Private and loopback addresses are
// valid, because a private index serves them.
func missingFromAddr(addr multiaddr.Multiaddr) string {
	for n, component := range addr {
		switch component.Code() {
		case multiaddr.P_IP4, multiaddr.P_IP6, multiaddr.P_DNS, multiaddr.P_DNS4, multiaddr.P_DNS6:
			if ip := net.ParseIP(component.Value()); ip.IsUnspecified() || ip.IsMulticast() || ip.Equal(net.IPv4bcast) {
				return "machine"
			}
			if n == len(addr)-1 {
				return "port"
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

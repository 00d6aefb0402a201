package publisher

import (
	"net"
	"net/url"
	"strings"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/internal/userinput"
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

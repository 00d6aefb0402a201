// Package httpath converts between the multiaddrs of HTTP servers and URLs.
//
// It also registers the legacy multiaddr protocol httpath, which was superseded by http-path (0x01e1) but still appears
// in publishers' addresses. Import this package wherever such addresses are parsed.
package httpath

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Code is the protocol code of httpath. The value of an httpath component is a percent-encoded path.
const Code = 0x300200

// The multiaddr library stores its protocols in unsynchronized maps, so registration is safe only during package
// initialization. Another module in the binary may already have registered httpath.
func init() {
	if multiaddr.ProtocolWithCode(Code).Code != 0 {
		return
	}
	err := multiaddr.AddProtocol(multiaddr.Protocol{
		Name:  "httpath",
		Code:  Code,
		VCode: multiaddr.CodeToVarint(Code),
		Size:  multiaddr.LengthPrefixedVarSize,
		Transcoder: multiaddr.NewTranscoderFromFunctions(
			func(s string) ([]byte, error) { return []byte(s), nil },
			func(b []byte) (string, error) { return string(b), nil },
			validate),
	})
	if err != nil {
		panic(fmt.Sprintf("add multiaddr protocol httpath: %v", err))
	}
}

func validate(b []byte) error {
	if bytes.IndexByte(b, '/') >= 0 {
		return errors.New("httpath with an unescaped slash")
	}
	return nil
}

// maxHostBytes is the maximum length of a DNS name (RFC 1035, section 2.3.4).
const maxHostBytes = 253

// ToURL converts a multiaddr to a URL. The host comes from the leading ip or dns component, the optional port from a
// tcp or udp component, and the scheme and path from the components that follow. All other components, including /p2p
// and /sni, are ignored.
//
// The scheme defaults to http. A successful conversion therefore does not mean that the address is an HTTP server,
// which requires an /http or /https component.
func ToURL(a multiaddr.Multiaddr) (*url.URL, error) {
	host, hostErr := hostOf(a)
	path, err := pathOf(a)
	err = cmp.Or(hostErr, err)
	if err != nil {
		return nil, fmt.Errorf("multiaddr %s to URL: %w", a, err)
	}
	return &url.URL{Scheme: schemeOf(a), Host: host, Path: path}, nil
}

// Parse parses a list of multiaddrs and skips invalid ones.
func Parse(texts []string) []multiaddr.Multiaddr {
	addrs := make([]multiaddr.Multiaddr, 0, len(texts))
	for _, t := range texts {
		if a, err := userinput.Multiaddr(t); err == nil {
			addrs = append(addrs, a)
		}
	}
	return addrs
}

// Servers returns the URLs of the addresses that have an /http or /https component, in their original order.
func Servers(addrs []multiaddr.Multiaddr) (urls []*url.URL) {
	for _, a := range addrs {
		_, plain := a.ValueForProtocol(multiaddr.P_HTTP)
		_, secure := a.ValueForProtocol(multiaddr.P_HTTPS)
		if u, err := ToURL(a); err == nil && (plain == nil || secure == nil) {
			urls = append(urls, u)
		}
	}
	return urls
}

// hostOf returns the host and optional port of a, formatted for use in a URL.
func hostOf(a multiaddr.Multiaddr) (string, error) {
	_, host, err := manet.DialArgs(a)
	if err != nil {
		return "", err
	}
	switch a[0].Code() {
	case multiaddr.P_DNS, multiaddr.P_DNS4, multiaddr.P_DNS6:
		if !ValidHost(a[0].Value()) {
			return "", fmt.Errorf("%q is not a host name", a[0].Value())
		}
	case multiaddr.P_DNSADDR, multiaddr.P_UNIX:
		return "", errors.New("it does not begin with ip4, ip6, dns, dns4 or dns6")
	}
	if strings.Count(host, ":") > 1 && host[0] != '[' { // an IPv6 address without a port
		host = "[" + host + "]"
	}
	return host, nil
}

// ValidHost reports whether name is a non-empty host name within the DNS length limit, with no characters that have a
// special meaning in a URL.
func ValidHost(name string) bool {
	return name != "" && len(name) <= maxHostBytes &&
		strings.Trim(name, "-._0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ") == ""
}

func schemeOf(a multiaddr.Multiaddr) string {
	has := func(code int) bool {
		_, err := a.ValueForProtocol(code)
		return err == nil
	}
	switch {
	case has(multiaddr.P_HTTPS), has(multiaddr.P_HTTP) && has(multiaddr.P_TLS):
		return "https"
	case has(multiaddr.P_HTTP):
		return "http"
	case has(multiaddr.P_WSS), has(multiaddr.P_WS) && has(multiaddr.P_TLS):
		return "wss"
	case has(multiaddr.P_WS):
		return "ws"
	}
	return "http"
}

// pathOf returns the decoded path with a leading slash, or "".
func pathOf(a multiaddr.Multiaddr) (string, error) {
	for i := range a {
		path := ""
		switch a[i].Code() {
		case multiaddr.P_HTTP_PATH:
			path = string(a[i].RawValue())
		case Code:
			var err error
			if path, err = url.PathUnescape(a[i].Value()); err != nil {
				return "", err
			}
		default:
			continue
		}
		if !strings.HasPrefix(path, "/") {
			path = "/" + path
		}
		return path, nil
	}
	return "", nil
}

// FromURL converts an http or https URL to a multiaddr. The result consists of an ip4, ip6 or dns component, tcp if the
// URL has a port, the scheme, and http-path if the URL has a path. FromURL rejects URLs with user information, a query
// or a fragment, which a multiaddr cannot represent.
func FromURL(u *url.URL) (multiaddr.Multiaddr, error) {
	a, err := fromURL(u)
	if err != nil {
		return nil, fmt.Errorf("URL %s to multiaddr: %w", u.Redacted(), err)
	}
	return a, nil
}

func fromURL(u *url.URL) (multiaddr.Multiaddr, error) {
	if u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("scheme is neither http nor https")
	}
	if u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, errors.New("a multiaddr cannot contain a user, query or fragment")
	}
	text := "/dns/" + u.Hostname()
	ip, err := netip.ParseAddr(u.Hostname())
	if err != nil && !ValidHost(u.Hostname()) {
		return nil, fmt.Errorf("%q is not a host name", u.Hostname())
	}
	ip = ip.Unmap()
	if ip.Is4() {
		text = "/ip4/" + ip.String()
	} else if ip.Is6() {
		text = "/ip6/" + ip.WithZone("").String()
		if ip.Zone() != "" {
			text = "/ip6zone/" + ip.Zone() + text
		}
	}
	if u.Port() != "" {
		text += "/tcp/" + u.Port()
	}
	text += "/" + u.Scheme
	if u.Path != "" {
		text += "/http-path/" + url.QueryEscape(u.Path)
	}
	return userinput.Multiaddr(text)
}

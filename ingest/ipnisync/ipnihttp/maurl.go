package ipnihttp

import (
	"net/url"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/network/httpath"
)

// ToURL converts a multiaddr to a URL. The host and port come from the leading ip or dns component and the optional tcp
// or udp component. The scheme and path come from the components that follow. All other components, including /p2p and
// /sni, are ignored.
//
// A multiaddr without a scheme component yields an http URL. A [Client], however, treats an address as HTTP only if it
// contains /http or /https.
func ToURL(a multiaddr.Multiaddr) (*url.URL, error) { return httpath.ToURL(a) }

// FromURL converts an http or https URL to a multiaddr. The result has an ip4, ip6 or dns component, a tcp component if
// the URL has a port, the scheme, and an http-path component if the URL has a path. FromURL returns an error if the URL
// has user information, a query or a fragment, because a multiaddr cannot represent them.
func FromURL(u *url.URL) (multiaddr.Multiaddr, error) { return httpath.FromURL(u) }

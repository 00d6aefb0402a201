package overview

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"strconv"
)

// announceURL returns the base URL at which the client of r can announce, or "" if that URL is unknown. The URL always
// has the host name that the client used, so it reveals no internal address.
func announceURL(cfg Config, r *http.Request) string {
	u := url.URL{Scheme: "http", Host: r.Host}
	if r.TLS != nil {
		u.Scheme = "https"
	}
	if cfg.AnnouncesHere {
		if r.Header.Get("X-Forwarded-Proto") == "https" { // a forged header affects only this uncached response
			u.Scheme = "https"
		}
		return u.String()
	}
	listener, ok := cfg.AnnounceAddr.(*net.TCPAddr)
	if !ok {
		return ""
	}
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok || isProxied(r, u, local) || !listener.IP.IsUnspecified() && !listener.IP.Equal(local.IP) {
		return ""
	}
	u.Host = net.JoinHostPort(u.Hostname(), strconv.Itoa(listener.Port))
	return u.String()
}

// isProxied reports whether a request for origin passed through a proxy or a port mapping before it arrived at the
// address local. The other ports of this process may then be unreachable under the origin's host name.
func isProxied(r *http.Request, origin url.URL, local *net.TCPAddr) bool {
	defaultPort := "80"
	if origin.Scheme == "https" {
		defaultPort = "443"
	}
	return cmp.Or(origin.Port(), defaultPort) != strconv.Itoa(local.Port) ||
		r.Header.Get("X-Forwarded-For") != "" || r.Header.Get("Forwarded") != ""
}

package httpheader

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// IsCrossOrigin reports whether a browser has sent r for a page of another origin, which includes another port of the same host.
// Following a link does not count. Unlike http.CrossOriginProtection it covers other GET requests, because they can start a profile.
func IsCrossOrigin(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return false
	case "": // not a browser, an old browser, or plain HTTP to another machine
		return slices.ContainsFunc(r.Header.Values("Origin"), func(origin string) bool {
			u, err := url.Parse(origin)
			return err != nil || !strings.EqualFold(u.Host, r.Host)
		})
	}
	return r.Method != http.MethodGet || r.Header.Get("Sec-Fetch-Dest") != "document"
}

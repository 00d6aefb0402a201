package fallback

import (
	"net/http"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/content/selection"
)

// A forwarded lookup asks for local results only, so it is not forwarded again. It says so twice, because a CDN may drop either the
// query string or unknown headers: with selection.Query.LocalOnly, and in the header that RFC 8586 requires CDNs to preserve.
//
// If a proxy drops both, the lookup returns to an index that already has a request for its key. It joins that request, and times out.
const (
	loopHeader = "Cdn-Loop"
	loopToken  = "signpost-fallback"
)

// localOnly is the query string of a forwarded lookup.
var localOnly = (&selection.Query{LocalOnly: true}).Encode()

// Handler restores the query string of a forwarded lookup that has lost it, and passes all requests to next.
func Handler(next http.Handler) http.Handler {
	hasToken := func(value string) bool { return strings.Contains(value, loopToken) }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.ContainsFunc(r.Header[loopHeader], hasToken) && r.URL.RawQuery != localOnly {
			r = r.Clone(r.Context())
			r.URL.RawQuery = localOnly
			w = &uncacheable{ResponseWriter: w}
		}
		next.ServeHTTP(w, r)
	})
}

// uncacheable is a response that differs from the one that other clients get for its URL. Vary would not be enough, because some CDNs
// ignore it.
type uncacheable struct {
	http.ResponseWriter
	hasHeader bool
}

func (w *uncacheable) WriteHeader(status int) {
	w.hasHeader = true
	w.Header().Set("Cache-Control", "no-store")
	w.ResponseWriter.WriteHeader(status)
}

func (w *uncacheable) Write(b []byte) (int, error) {
	if !w.hasHeader {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap supports http.ResponseController.
func (w *uncacheable) Unwrap() http.ResponseWriter { return w.ResponseWriter }

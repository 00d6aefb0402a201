package site

import (
	"net/http"
	"strings"
)

// exposedHeaders lists the response headers that cross-origin pages may read. All responses share the slice.
var exposedHeaders = []string{"Location, Retry-After"}

// WithCORS wraps h with CORS support, and answers preflight requests. It also collapses leading slashes in the path,
// which occur when a client's base URL ends in a slash. The usual redirect to the clean path is not an option, because
// it would fail for a cross-origin page.
func WithCORS(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "//") {
			r = r.WithContext(r.Context())
			u := *r.URL
			u.Path, u.RawPath = "/"+strings.TrimLeft(u.Path, "/"), ""
			r.URL = &u
		}
		if len(r.Header["Origin"]) > 0 {
			w.Header()["Access-Control-Expose-Headers"] = exposedHeaders
		}
		if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
			h.ServeHTTP(w, r)
			return
		}
		header := w.Header()
		header.Set("Access-Control-Allow-Origin", "*")
		header.Set("Access-Control-Allow-Methods", "GET, HEAD, POST, OPTIONS")
		header.Set("Access-Control-Allow-Headers", strings.Join(r.Header.Values("Access-Control-Request-Headers"), ", "))
		header.Set("Access-Control-Max-Age", "86400")
		w.WriteHeader(http.StatusNoContent)
	})
}

package site

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// TestCORSAllowsPagesOfOtherOrigins checks that a preflight request succeeds for any path and header, that pages may read the
// headers of redirects and rate limits, and that a base URL may end in a slash.
func TestCORSAllowsPagesOfOtherOrigins(t *testing.T) {
	h := WithCORS(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(r.URL.Path)) }))
	for _, path := range []string{"/routing/v1/providers/x", "/cid/x", "/providers", "//cid/x"} {
		r := httptest.NewRequest(http.MethodOptions, path, nil)
		r.Header.Set("Origin", "https://app.example")
		r.Header.Set("Access-Control-Request-Method", "GET")
		r.Header.Set("Access-Control-Request-Headers", "accept,x-client")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got := w.Header(); w.Code != http.StatusNoContent || got.Get("Access-Control-Allow-Origin") != "*" ||
			got.Get("Access-Control-Allow-Headers") != "accept,x-client" {
			t.Errorf("%s: %d %v", path, w.Code, got)
		}
	}
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.URL.Path = "//cid/x"
	r.Header.Set("Origin", "https://app.example")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Body.String() != "/cid/x" || w.Header().Get("Access-Control-Expose-Headers") != "Location, Retry-After" {
		t.Errorf("%q %v", w.Body, w.Header())
	}
}

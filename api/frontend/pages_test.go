package frontend

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

// TestPagesOfOtherSitesMayAsk: a preflight request passes on any path and with any header, answers tell
// of redirects and pauses, and a base URL may end in a slash.
func TestPagesOfOtherSitesMayAsk(t *testing.T) {
	h := withCORS(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(r.URL.Path)) }))
	for _, path := range []string{"/routing/v1/providers/x", "/cid/x", "/providers", "//cid/x"} {
		r := httptest.NewRequest(http.MethodOptions, path, nil)
		r.Header.Set("Origin", "https://app.example")
		r.Header.Set("Access-Control-Request-Method", "GET")
		r.Header.Set("Access-Control-Request-Headers", "accept,x-client")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got := w.Header(); w.Code != http.StatusNoContent || got.Get("Access-Control-Allow-Origin") != "*" || got.Get("Access-Control-Allow-Headers") != "accept,x-client" {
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

// TestChecksHaveALimitForEachVisitor: whoever asks for more waits, and nobody else does.
func TestChecksHaveALimitForEachVisitor(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f, err := open(t.Context(), Config{Listener: ln, Members: []admin.PoolMember{{Find: "http://indexer"}}}, &http.Client{Transport: nobody{}})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	h := f.handler()
	ask := func(from string) int {
		r := httptest.NewRequest(http.MethodPost, "/check/nonsense/nobody", nil)
		r.RemoteAddr = from + ":1234"
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	refused := 0
	for range 100 {
		if ask("198.51.100.1") == http.StatusTooManyRequests {
			refused++
		}
	}
	if refused < 50 || ask("198.51.100.2") != http.StatusBadRequest {
		t.Errorf("%d of 100 refused", refused)
	}
}

// nobody answers no request.
type nobody struct{}

func (nobody) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New("nobody") }

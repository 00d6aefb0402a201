package frontend

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

// TestChecksHaveALimitForEachVisitor checks that requests to /check are rate-limited per client. A client that exceeds the limit gets
// 429, and other clients are unaffected.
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

// nobody is an HTTP transport that fails every request.
type nobody struct{}

func (nobody) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New("nobody") }

package admin

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

// TestOtherPagesCannotAct covers each kind of access that a browser has without knowing a token.
func TestOtherPagesCannotAct(t *testing.T) {
	file := filepath.Join(t.TempDir(), "callers")
	if err := os.WriteFile(file, []byte("operator alice cert=alice.example\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	callers, err := OpenCallers(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	const own, other = "https://127.0.0.1:3002", "https://127.0.0.1:8080"
	for kind, access := range map[string]Access{"loopback": {}, "insecure": {Insecure: true}, "certificate": {Callers: callers}} {
		for _, tc := range []struct {
			name, method, path string
			header             http.Header
			want               int
		}{
			{"a command", "POST", "/", http.Header{}, 200},
			{"the page itself", "POST", "/", http.Header{"Origin": {own}}, 200},
			{"the page behind a proxy", "POST", "/", http.Header{"Origin": {other}, "Sec-Fetch-Site": {"same-origin"}}, 200},
			{"a link", "GET", "/", http.Header{"Sec-Fetch-Site": {"cross-site"}, "Sec-Fetch-Dest": {"document"}}, 200},
			{"a form", "POST", "/", http.Header{"Sec-Fetch-Site": {"same-site"}, "Sec-Fetch-Dest": {"document"}}, 403},
			{"a form in an old browser", "POST", "/", http.Header{"Origin": {other}}, 403},
			{"a sandboxed page", "POST", "/", http.Header{"Origin": {"null"}}, 403},
			{"an image", "GET", "/debug/pprof/profile", http.Header{"Sec-Fetch-Site": {"same-site"}, "Sec-Fetch-Dest": {"image"}}, 403},
		} {
			r := ownertest.NewRequest(tc.method, own+tc.path, nil)
			r.Header = tc.header
			r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{DNSNames: []string{"alice.example"}}}}}
			w := httptest.NewRecorder()
			Protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), access).ServeHTTP(w, r)
			if w.Code != tc.want {
				t.Errorf("%s, %s: got status %d, want %d", kind, tc.name, w.Code, tc.want)
			}
		}
	}
}

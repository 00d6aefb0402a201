package api

import (
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

// trust makes this process's HTTP clients trust the certificate of srv until the test ends.
func trust(t *testing.T, srv *httptest.Server) {
	t.Helper()
	roots := filepath.Join(t.TempDir(), "roots")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	secure, err := OpenTLS(TLSConfig{Roots: roots})
	if err != nil {
		t.Fatal(err)
	}
	UseTLS(secure)
	t.Cleanup(func() { UseTLS(nil) })
}

// TestClientsShareTLSTrust checks that UseTLS also affects existing clients. A daemon may create clients before it reads its TLS files.
func TestClientsShareTLSTrust(t *testing.T) {
	srv := httptest.NewTLSServer(http.NotFoundHandler())
	defer srv.Close()
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	hc := NewHTTPClient()
	defer hc.CloseIdleConnections()
	if _, err := hc.Get(srv.URL); err == nil {
		t.Fatal("a server that no authority vouches for is trusted")
	}
	trust(t, srv)
	resp, err := hc.Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}

package objects

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api"
)

// TestBucketTrustsConfiguredCAs checks that S3 connections trust the certificate authorities of --tls-ca.
func TestBucketTrustsConfiguredCAs(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "a")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "b")
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("<ListBucketResult></ListBucketResult>"))
	}))
	defer srv.Close()
	file := filepath.Join(t.TempDir(), "roots")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	secure, err := api.OpenTLS(api.TLSConfig{Roots: file})
	if err != nil {
		t.Fatal(err)
	}
	api.UseTLS(secure)
	defer api.UseTLS(nil)
	core, transport, err := Place{Endpoint: strings.TrimPrefix(srv.URL, "https://"), Secure: true, Bucket: "bucket", Region: "r", PathStyle: true}.Connect(time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer transport.CloseIdleConnections()
	if _, err := core.ListObjectsV2("bucket", "", "", "", "", 1); err != nil {
		t.Error(err)
	}
}

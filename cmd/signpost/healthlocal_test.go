package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/features/relay"
)

// silent returns an address that accepts connections but never responds, like a stopped process.
func silent(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().String()
}

func TestHealthLocalToleratesUnresponsiveListener(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != health.Path {
			http.NotFound(w, r)
			return
		}
		api.JSON(w, http.StatusOK, health.Report{})
	}))
	defer srv.Close()
	d := daemon{Role: "indexer", listeners: []string{silent(t), srv.Listener.Addr().String(), silent(t)}}
	d.fetchHealth(context.Background(), api.NewHTTPClient(), "")
	if d.Error != "" || d.URL != srv.URL {
		t.Errorf("asked %v: health at %q, error %q; want %s", d.listeners, d.URL, d.Error, srv.URL)
	}
}

// TestHealthLocalIgnoresRelayTokenRejection checks that a rejection by the relay listener, which has its own token, is not reported
// as a wrong admin token.
func TestHealthLocalIgnoresRelayTokenRejection(t *testing.T) {
	relay := httptest.NewServer(relay.NewHandler(nil, relay.Config{Token: func() string { return "of the relay" }}))
	defer relay.Close()
	locked := httptest.NewServer(admin.Protect(nil, admin.Access{Token: "of operators"}))
	defer locked.Close()
	for _, tc := range []struct {
		asked *httptest.Server
		want  string
	}{{relay, "none of the daemon's listeners"}, {locked, "rejected the token"}} {
		d := daemon{Role: "indexer", listeners: []string{tc.asked.Listener.Addr().String()}}
		if d.fetchHealth(t.Context(), api.NewHTTPClient(), ""); !strings.HasPrefix(d.Error, tc.want) {
			t.Errorf("error %q, want %q", d.Error, tc.want)
		}
	}
}

func TestHealthLocalReportsUnresponsiveDaemon(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	d := daemon{Role: "indexer", listeners: []string{silent(t), silent(t)}}
	if d.fetchHealth(ctx, api.NewHTTPClient(), ""); d.Error != "does not answer" {
		t.Errorf("error %q", d.Error)
	}
}

// TestHealthLocalNeedsNoFrontendMetrics checks that health works for a frontend without a metrics listener, as in the first pool of
// doc/reference/poolfile.md.
func TestHealthLocalNeedsNoFrontendMetrics(t *testing.T) {
	for status, healthy := range map[int]bool{http.StatusOK: true, http.StatusServiceUnavailable: false} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health" {
				http.NotFound(w, r)
				return
			}
			w.WriteHeader(status)
		}))
		d := daemon{Role: "frontend", listeners: []string{srv.Listener.Addr().String()}}
		d.fetchHealth(t.Context(), api.NewHTTPClient(), "")
		srv.Close()
		if (d.Error == "") != healthy || (d.Note != "") != healthy {
			t.Errorf("/health %d: note %q, error %q", status, d.Note, d.Error)
		}
	}
}

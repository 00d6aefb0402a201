package api

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/testutil/droptest"
)

// longBody is a request body that is larger than the write buffer of the HTTP transport.
var longBody = strings.Repeat("x", 64<<10)

// withIdleConnections starts a server behind a proxy, and returns the proxy. It leaves n idle connections to the proxy in the connection
// pool of hc.
func withIdleConnections(t *testing.T, hc *http.Client, n int) *droptest.Proxy {
	t.Helper()
	var arrived, done sync.WaitGroup
	arrived.Add(n)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/together" {
			arrived.Done()
			arrived.Wait()
		}
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write(body)
	}))
	t.Cleanup(srv.Close)
	proxy := droptest.NewProxy(t, srv.Listener.Addr().String())
	for range n {
		done.Go(func() { mustEcho(t, hc, proxy.URL()+"/together") })
	}
	done.Wait()
	return proxy
}

func postWithin(ctx context.Context, hc *http.Client, url string, timeout time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(longBody))
	if err != nil {
		return "", err
	}
	resp, err := hc.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func mustEcho(t *testing.T, hc *http.Client, url string) {
	t.Helper()
	if got, err := postWithin(t.Context(), hc, url, 10*time.Second); err != nil || got != longBody {
		t.Errorf("POST %s: got %d bytes, %v; want the body back", url, len(got), err)
	}
}

// TestDroppedIdleConnectionsCostOneRequest checks that only one request fails after the network has dropped all idle connections to a
// server. Repeated failures would be harmful: for example, a standby assigner takes over after three in a row.
func TestDroppedIdleConnectionsCostOneRequest(t *testing.T) {
	t.Parallel()
	const idle = 20
	hc := NewHTTPClient()
	defer hc.CloseIdleConnections()
	dropped := withIdleConnections(t, hc, idle)
	other := withIdleConnections(t, hc, idle)

	dropped.Drop()
	if _, err := postWithin(t.Context(), hc, dropped.URL(), 500*time.Millisecond); err == nil {
		t.Fatal("a request on a dropped connection succeeded")
	}
	mustEcho(t, hc, dropped.URL())

	mustEcho(t, hc, other.URL())
	if got := other.Open(); got != idle {
		t.Errorf("%d connections to another server are open, want all %d", got, idle)
	}
}

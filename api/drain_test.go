package api

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
)

// TestDrainingServerStillServes checks that a draining server still serves both new and existing connections. Handlers can see
// that it is draining, and each response closes its connection.
func TestDrainingServerStillServes(t *testing.T) {
	forEachServerKind(t, testAServerThatDrainsAnswersAndSaysSo)
}

func testAServerThatDrainsAnswersAndSaysSo(t *testing.T, kind serverKind) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	draining, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- ServeDraining(ctx, draining, ln, kind.handler(func(w http.ResponseWriter, r *http.Request) {
			if Draining(r.Context()) {
				_, _ = io.WriteString(w, "leave")
			}
		}), nil)
	}()
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	get := func() (text string, last bool) {
		t.Helper()
		resp, err := client.Get("http://" + ln.Addr().String() + kind.prefix)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body), resp.Close
	}
	if text, last := get(); text != "" || last {
		t.Errorf("before it drains: %q, closed %v", text, last)
	}
	close(draining)
	for range 2 { // the first request reuses the existing connection, and the second opens a new one
		if text, last := get(); text != "leave" || !last {
			t.Errorf("while it drains: %q, closed %v", text, last)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if _, err := client.Get("http://" + ln.Addr().String()); err == nil {
		t.Error("the listener is open after the end")
	}
}

func TestDrainingIsFalseWithoutServer(t *testing.T) {
	if Draining(t.Context()) {
		t.Error("it is")
	}
}

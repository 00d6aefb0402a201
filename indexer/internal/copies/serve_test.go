package copies

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/signpost-index/signpost/store"
)

// TestCopyRetryReplacesAbandonedOne checks that a retried copy request ends the previous attempt. The source cannot detect an
// abandoned attempt on its own, because a dropped connection looks like a receiver that has stopped reading.
func TestCopyRetryReplacesAbandonedOne(t *testing.T) {
	s, err := store.Open(store.Config{Dir: t.TempDir(), MemoryBytes: 128 << 20, Secret: []byte("the secret of this test")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := fill(s, 100_000); err != nil {
		t.Fatal(err)
	}
	h := &Handler{Store: s, Token: "t", Log: slog.New(slog.DiscardHandler)}
	ended := make(chan struct{}, maxServed+1)
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() { ended <- struct{}{} }()
		h.ServeHTTP(w, r)
	}))
	srv.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		_ = c.(*net.TCPConn).SetWriteBuffer(4 << 10) // the copy must not fit into the socket buffers
		return ctx
	}
	srv.Start()
	defer srv.Close()

	var body bytes.Buffer
	q := Request{From: benchPublisher, Parts: []Part{{Publisher: benchPublisher, Top: benchTop.Ad}}}
	if err := gob.NewEncoder(&body).Encode(q); err != nil {
		t.Fatal(err)
	}
	for attempt := range maxServed + 1 {
		req, err := http.NewRequest(http.MethodPost, srv.URL+Path, bytes.NewReader(body.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer t")
		resp, err := srv.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("attempt %d: got status %d, want 200", attempt, resp.StatusCode)
		}
	}
	for range maxServed {
		select {
		case <-ended:
		case <-time.After(30 * time.Second):
			t.Fatal("an abandoned copy is still running")
		}
	}
	if got := len(h.Served()); got != 1 {
		t.Errorf("%d copies are reported as running, want 1", got)
	}
}

// TestCopyReadErrorIsNotAMissingPart checks that the source reports a read error, instead of omitting the affected part of the chain
// from its response. The receiver retries after an error, but gives up on a part that the source no longer lists.
func TestCopyReadErrorIsNotAMissingPart(t *testing.T) {
	s, err := store.Open(store.Config{Dir: t.TempDir(), MemoryBytes: 128 << 20, Secret: []byte("the secret of this test")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := fill(s, 1); err != nil {
		t.Fatal(err)
	}
	h := &Handler{Store: s}
	answer, err := h.availableParts([]Part{{Publisher: benchPublisher, Top: benchTop.Ad}}, s.Close) // closes it between the reads
	if !errors.Is(err, store.ErrClosed) {
		t.Errorf("got %d parts and the error %v, want %v", len(answer.Parts), err, store.ErrClosed)
	}
}

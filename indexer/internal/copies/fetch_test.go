package copies

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// pipedHandler is a transport that streams the responses of a handler without a network.
type pipedHandler struct{ http.Handler }

// pipedResponse buffers its body, as a server does.
type pipedResponse struct {
	http.ResponseWriter
	body *bufio.Writer
}

func (r pipedResponse) Write(b []byte) (int, error) { return r.body.Write(b) }
func (r pipedResponse) FlushError() error           { return r.body.Flush() }

func (h pipedHandler) RoundTrip(req *http.Request) (*http.Response, error) {
	r, w := io.Pipe()
	context.AfterFunc(req.Context(), func() { w.CloseWithError(req.Context().Err()) })
	go func() {
		defer func() {
			if p := recover(); p != nil && p != any(http.ErrAbortHandler) {
				panic(p)
			}
		}()
		body := bufio.NewWriter(w)
		h.ServeHTTP(pipedResponse{httptest.NewRecorder(), body}, req)
		w.CloseWithError(body.Flush())
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: r}, nil
}

func TestAskWaitsForASourceThatMakesProgress(t *testing.T) {
	const timeout, publishers = 2 * time.Second, 200
	for _, c := range []struct {
		name         string
		perPublisher time.Duration
		took         time.Duration
		err          error
	}{
		{"busy", 25 * time.Millisecond, 5 * time.Second, nil},
		{"too busy", 700 * time.Millisecond, maxAskTimeouts * timeout, context.DeadlineExceeded},
		{"stalled", time.Minute, timeout, context.DeadlineExceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, err := store.Open(store.Config{Dir: "data", FS: vfs.NewMem(), MemoryBytes: 128 << 20})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				if err := fill(s, 1); err != nil {
					t.Fatal(err)
				}
				offer := func(peer.ID) *admin.Offer {
					time.Sleep(c.perPublisher)
					return &admin.Offer{Publisher: benchPublisher, Mark: benchTop.Ad.String()}
				}
				defer time.Sleep(2 * c.perPublisher) // let the handler end
				h := &Handler{Store: s, Token: "t", Log: slog.New(slog.DiscardHandler)}
				h.Offers = func() func(peer.ID) *admin.Offer { return offer }
				client := Client{HTTP: &http.Client{Transport: pipedHandler{h}}, Token: "t", Self: benchPublisher}

				start := time.Now()
				answer, err := client.Ask(t.Context(), "http://source", slices.Repeat([]Part{{Publisher: benchPublisher}}, publishers), timeout)
				if took := time.Since(start); !errors.Is(err, c.err) || took != c.took {
					t.Errorf("got the error %v after %v, want %v after %v", err, took, c.err, c.took)
				}
				if err == nil && len(answer.Parts) != publishers {
					t.Errorf("got %d parts, want %d", len(answer.Parts), publishers)
				}
			})
		})
	}
}

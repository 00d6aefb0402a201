package ipnihttp

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

func TestRetriesWaitLongerUpToTheLimit(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		limit, delay time.Duration
		head, inBody bool
		want         []time.Duration // duration of each attempt
	}{
		"quick block":      {delay: 19 * s, want: []time.Duration{19 * s}},
		"slow block":       {delay: 25 * s, want: []time.Duration{20 * s, 25 * s, 25 * s}},
		"slow head":        {delay: 100 * s, head: true, want: []time.Duration{20 * s, 60 * s, 100 * s}},
		"slow body":        {delay: 25 * s, inBody: true, want: []time.Duration{10 * s, 25 * s}},
		"default limit":    {delay: time.Hour, want: []time.Duration{20 * s, 60 * s, 180 * s, 300 * s, 300 * s}},
		"low limit":        {limit: 5 * s, delay: 25 * s, want: []time.Duration{5 * s, 5 * s}},
		"high limit, body": {limit: 600 * s, delay: 400 * s, inBody: true, want: []time.Duration{10 * s, 60 * s, 180 * s, 400 * s}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory(t)
				cids := chain(t, m, 1)
				c, stop := pipeClient(ClientConfig{MaxTimeout: tc.limit}, func(w http.ResponseWriter, r *http.Request) {
					response := httptest.NewRecorder()
					NewHandler(m).ServeHTTP(response, r)
					if tc.inBody {
						w.(http.Flusher).Flush()
					}
					if wait.For(r.Context(), tc.delay) {
						w.Write(response.Body.Bytes())
					}
				})
				defer stop()
				var got []time.Duration
				for range tc.want {
					p := atWith(t, c, m.ID(), pipeURL) // a new Publisher must inherit the timeout from the earlier attempts
					start := time.Now()
					var err error
					if tc.head {
						_, err = p.Head(t.Context())
					} else {
						_, err = p.Block(t.Context(), cids[0], "")
					}
					took := time.Since(start)
					got = append(got, took)
					if (err == nil) != (took == tc.delay) {
						t.Errorf("attempt %d took %v: got error %v", len(got), took, err)
					}
				}
				if !slices.Equal(got, tc.want) {
					t.Errorf("attempts took %v, want %v", got, tc.want)
				}
			})
		})
	}
}

func TestRaisedTimeoutLastsWhileItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		c, stop := pipeClient(ClientConfig{}, func(_ http.ResponseWriter, r *http.Request) {
			wait.For(r.Context(), time.Duration(delay.Load()))
		})
		defer stop()
		p := atWith(t, c, newMemory(t).ID(), pipeURL)
		delay.Store(int64(25 * time.Second))
		if _, _, err := fetchZeros(t, p); !errors.Is(err, ErrTimeout) {
			t.Fatalf("first attempt: got %v, want a timeout", err)
		}
		if got := atWith(t, c, newMemory(t).ID(), pipeURL).Stats().AnswerTimeout; got != answerTimeout {
			t.Errorf("another publisher has a timeout of %v, want %v", got, answerTimeout)
		}
		for range 4 {
			time.Sleep(timeoutMemory / 2)
			if _, _, err := fetchZeros(t, p); err != nil {
				t.Fatalf("while the publisher stays slow: %v", err)
			}
		}
		delay.Store(0)
		for range 2 {
			time.Sleep(timeoutMemory / 2)
			if _, _, err := fetchZeros(t, p); err != nil {
				t.Fatal(err)
			}
		}
		if got := p.Stats(); got.AnswerTimeout != answerTimeout || got.Timeouts != 1 {
			t.Errorf("after the publisher became quick: got %+v, want the initial timeout and one expiry", got)
		}
	})
}

func TestErrorResponseWithAnEndlessBodyIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusNotFound)
			w.(http.Flusher).Flush()
			wait.For(r.Context(), time.Hour)
		})
		defer stop()
		_, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL))
		if !errors.Is(err, ErrNotFound) || took > stallWindow {
			t.Errorf("got %v after %v, want not found within %v", err, took, stallWindow)
		}
	})
}

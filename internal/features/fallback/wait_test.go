package fallback

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/network/fair"
)

const kuboTimeout = 10 * time.Second

func TestSlowIndexAnswersTheFirstLookup(t *testing.T) {
	for _, delay := range []time.Duration{2 * time.Second, 6 * time.Second, 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ix, other := newPair(t, Config{})
			ix.merge = true
			ix.fallBackTo(t, delayed(delay, other))
			for n := range 10 {
				other.add(n, record("remote"))
				ix.expect(t, lookupPaths("absent")[0], 404, "")
				ix.expect(t, "/routing/v1/providers/"+cidOf(n), 200, fromOther)
				time.Sleep(time.Duration(n) * time.Second)
			}
			ix.expect(t, "/routing/v1/peers/"+provider("remote").String(), 200, fromOther)
			expectProviders(t, ix.get(lookupPaths("ours")[2], "Accept", api.MediaNDJSON).Body.String(), 1, 1)
			if b := ix.batch(t, "theirs", "neither"); len(b.MultihashResults) != 1 || len(b.Unknown) > 0 {
				t.Errorf("delay %v: got the batch %+v, want one hit and one miss", delay, b)
			}
			if got := ix.warning(); got != "" {
				t.Errorf("delay %v: got the warning %q, want none", delay, got)
			}
		})
	}
}

// hangsIf returns a handler that never responds to the selected requests.
func hangsIf(selects func(*http.Request) bool, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if selects(r) {
			<-r.Context().Done()
			return
		}
		next.ServeHTTP(w, r)
	}
}

func TestUnresponsiveIndexDelaysNoLookup(t *testing.T) {
	for name, outage := range map[string]func(other http.Handler) http.Handler{
		"hung":        func(http.Handler) http.Handler { return delayed(time.Hour, nil) },
		"slow errors": func(http.Handler) http.Handler { return delayed(3*time.Second, respond(504, "Server", "proxy", "")) },
		"hung streams": func(other http.Handler) http.Handler {
			return hangsIf(func(r *http.Request) bool { return !asksForJSON(r) }, other)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ix, other := newPair(t, Config{})
				ix.merge = true
				ix.fallBackTo(t, during(time.Second, other, during(time.Minute, outage(other), other)))
				recovery := time.Now().Add(time.Minute)
				time.Sleep(time.Second)
				var waiting atomic.Int64
				for n := range 13 {
					waiting.Add(1)
					go func() {
						defer waiting.Add(-1)
						ix.expect(t, "/cid/"+cidOf(n), 503, "")
					}()
					time.Sleep(time.Second)
				}
				start, sent := time.Now(), ix.sent.Load()
				for n := range 100 {
					ix.expect(t, "/cid/"+cidOf(-n), 503, "")
				}
				ix.expect(t, "/cid/"+cidOf("ours"), 200, "")
				ix.batch(t, "ours", "theirs")
				synctest.Wait()
				if took := time.Since(start); took > 0 || waiting.Load() > 0 || ix.sent.Load() > sent+1 || ix.warning() == "" {
					t.Errorf("the lookups took %v and sent %d requests, %d earlier ones are waiting, and the warning is %q",
						took, ix.sent.Load()-sent, waiting.Load(), ix.warning())
				}

				time.Sleep(time.Until(recovery) + 3*time.Second)
				ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
				ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
			})
		})
	}
}

// indexstar responds like this while one of several backends hangs.
func TestHitsWorkWhileMissesHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		other.add("later", record("remote"))
		ix.fallBackTo(t, hangsIf(func(r *http.Request) bool {
			return !asksFor(r, "theirs") && !asksFor(r, "later")
		}, other))
		time.Sleep(time.Minute)
		ix.expect(t, "/cid/"+cidOf("theirs"), 503, "") // nothing has shown yet that the index finds anything
		time.Sleep(time.Minute)
		ix.expect(t, "/cid/"+cidOf("later"), 200, fromOther)
	})
}

func TestSlowIndexLeavesConnectionsOfABalancer(t *testing.T) {
	const balancerConnections, perSecond = 600, 480
	for _, proxied := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ix, other := newPair(t, Config{})
			ix.fallBackTo(t, delayed(2*time.Second, other))
			header := map[bool]string{true: "X-Forwarded-For", false: "Cookie"}[proxied]
			var open, failed atomic.Int64
			var peak int64
			var clients sync.WaitGroup
			for n := range 3 * perSecond {
				peak = max(peak, open.Add(1))
				clients.Go(func() {
					defer open.Add(-1)
					if ix.get("/cid/"+cidOf(n), header, "192.0.2.1").Code != http.StatusNotFound {
						failed.Add(1)
					}
				})
				time.Sleep(time.Second / perSecond)
			}
			light := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.2"))
			r, w := httptest.NewRequestWithContext(light, http.MethodGet, "/cid/"+cidOf("theirs"), nil), httptest.NewRecorder()
			r.Header.Set(header, "192.0.2.2")
			ix.ServeHTTP(w, r)
			clients.Wait()
			if w.Code != http.StatusOK || proxied && peak >= balancerConnections || !proxied && failed.Load() > 0 {
				t.Errorf("proxied %v: %d connections were open, %d lookups failed, and another client got %d",
					proxied, peak, failed.Load(), w.Code)
			}
			if b := ix.batch(t, fullBatch()[:perSecond]...); len(b.Unknown) > 0 {
				t.Errorf("proxied %v: a later batch has %d unknown keys, want none", proxied, len(b.Unknown))
			}
		})
	}
}

// openStream is an http.RoundTripper whose NDJSON responses have the given lines, and then stay open.
type openStream string

func (lines openStream) RoundTrip(r *http.Request) (*http.Response, error) {
	body, w := io.Pipe()
	go func() {
		_, _ = io.WriteString(w, string(lines))
		<-r.Context().Done()
		w.CloseWithError(r.Context().Err())
	}()
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: body, Request: r}, nil
}

func TestResultsDoNotWaitForTheEndOfAStream(t *testing.T) {
	for _, count := range []int{1, 1000} {
		synctest.Test(t, func(t *testing.T) {
			ix := newIndex(t, Config{})
			line, _ := record("remote").MarshalJSON()
			ix.fallback.newClient = func() *http.Client {
				return &http.Client{Transport: openStream(strings.Repeat(string(line)+"\n", count))}
			}
			if err := ix.fallback.SetTarget(Target{URL: otherURL}); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			ix.expect(t, "/cid/"+cidOf("as JSON"), 200, fromOther)
			if took := time.Since(start); took > 5*time.Second {
				t.Errorf("%d results: JSON took %v, want at most the 5 s of indexstar", count, took)
			}
			r := httptest.NewRequest(http.MethodGet, "/cid/"+cidOf("as NDJSON"), nil)
			w := &timedRecorder{ResponseRecorder: httptest.NewRecorder()}
			r.Header.Set("Accept", api.MediaNDJSON)
			start = time.Now()
			ix.ServeHTTP(w, r)
			if took := w.firstFlush.Sub(start); w.firstFlush.IsZero() || took > briefWait {
				t.Errorf("%d results: the first line took %v", count, took)
			}
		})
	}
}

package fallback

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/network/fair"
)

func respond(status int, header, value, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(header, value)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

// fullBatch returns the names of find.MaxBatch keys. The first is "ours".
func fullBatch() []any {
	names := []any{"ours"}
	for len(names) < find.MaxBatch {
		names = append(names, len(names))
	}
	return names
}

func TestFailureIsUnavailableBeforeClientsGiveUp(t *testing.T) {
	for name, broken := range map[string]http.HandlerFunc{
		"hung":             delayed(time.Hour, nil),
		"error":            respond(500, "Content-Type", "text/plain", "broken"),
		"forbidden":        respond(403, "Content-Type", "text/plain", ""),
		"redirect":         respond(302, "Location", "http://elsewhere.invalid/", ""),
		"web page":         respond(200, "Content-Type", "text/html", "<html>"),
		"malformed":        respond(200, "Content-Type", api.MediaNDJSON, "{"),
		"unrelated JSON":   respond(200, "Content-Type", api.MediaJSON, "{}"),
		"unrelated server": http.NotFound,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ix, _ := newPair(t, Config{})
				ix.fallBackTo(t, broken)
				for _, path := range lookupPaths("theirs") {
					start := time.Now()
					ix.expect(t, path, 503, "")
					if took := time.Since(start); took >= kuboTimeout {
						t.Errorf("%s took %v", path, took)
					}
				}
				if sent := ix.sent.Load(); sent > 3 {
					t.Errorf("got %d requests for 3 lookups", sent)
				}
				start := time.Now()
				b := ix.batch(t, fullBatch()...)
				if took := time.Since(start); took >= 2*time.Second || len(b.Unknown) != find.MaxBatch-1 {
					t.Errorf("the batch took %v and has %d unknown keys, want all but one", took, len(b.Unknown))
				}
				if got := ix.warning(); !strings.Contains(got, otherURL) || strings.Contains(got, "secret") {
					t.Errorf("got the warning %q, want the URL without its password", got)
				}
			})
		})
	}
}

func TestLateResponseServesTheRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		ix.fallBackTo(t, delayed(12*time.Second, other))
		ix.expect(t, "/cid/"+cidOf("theirs"), 503, "")
		time.Sleep(5 * time.Second)
		ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
	})
}

func TestLookupsShareARequest(t *testing.T) {
	for name, want := range map[string]struct {
		status   int
		source   string
		lifetime time.Duration
	}{"theirs": {200, fromOther, time.Minute}, "absent": {404, "", 5 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			ix, other := newPair(t, Config{})
			ix.fallBackTo(t, delayed(500*time.Millisecond, other))
			lookup := func() { ix.expect(t, "/cid/"+cidOf(name), want.status, want.source) }
			var clients sync.WaitGroup
			for range 100 {
				clients.Go(lookup)
			}
			clients.Wait()
			time.Sleep(want.lifetime - time.Second)
			lookup()
			ix.expectSent(t, 1)
			time.Sleep(time.Second)
			lookup()
			ix.expectSent(t, 2)
		})
	}
}

func TestRequestRevealsOnlyTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		ix.fallBackTo(t, func(w http.ResponseWriter, r *http.Request) {
			want := []string{"Accept", "Authorization", loopHeader, "User-Agent"}
			if !slices.Equal(slices.Sorted(maps.Keys(r.Header)), want) || r.URL.RawQuery != "fallback=false" && !isProbe(r) {
				t.Errorf("got a request for %s with %v, want only the headers %v", r.URL, r.Header, want)
			}
			other.ServeHTTP(w, r)
		})
		ix.expect(t, "/cid/"+cidOf("theirs")+"?limit=1&private=1", 200, fromOther)
	})
}

func TestRetryAfterPausesRequests(t *testing.T) {
	for status, maxSent := range map[int]int64{429: 1, 503: persistentErrors} {
		synctest.Test(t, func(t *testing.T) {
			ix, other := newPair(t, Config{})
			ix.fallBackTo(t, during(30*time.Second, respond(status, "Retry-After", "30", ""), other))
			for n := range 30 {
				ix.expect(t, "/cid/"+cidOf(n), 503, "")
				time.Sleep(time.Second)
			}
			if got := ix.sent.Load(); got > maxSent {
				t.Errorf("status %d: got %d requests, want at most %d", status, got, maxSent)
			}
			time.Sleep(persistentErrors * time.Second)
			ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
			time.Sleep(failureMemory)
			if got := ix.warning(); got != "" {
				t.Errorf("got the warning %q after the recovery", got)
			}
		})
	}
}

// during returns a handler that uses first for some time, and then later.
func during(d time.Duration, first, later http.Handler) http.HandlerFunc {
	end := time.Now().Add(d)
	return func(w http.ResponseWriter, r *http.Request) {
		if time.Now().Before(end) {
			first.ServeHTTP(w, r)
		} else {
			later.ServeHTTP(w, r)
		}
	}
}

func TestErrorOfOneKeyAffectsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		broken := api.Below("/multihash/"+hash("unlucky").B58String(), respond(520, "Retry-After", "60", ""), other)
		ix.fallBackTo(t, broken.ServeHTTP)
		for range 20 {
			ix.expect(t, "/cid/"+cidOf("unlucky"), 503, "")
			time.Sleep(time.Second)
		}
		ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
	})
}

// indexstar responds like this while its backend is down. The outage begins while there are no lookups.
func TestOutageThatLooksLikeAMiss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		outage := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if asksForJSON(r) {
				w.WriteHeader(http.StatusGatewayTimeout)
			} else {
				http.NotFound(w, r)
			}
		})
		ix.fallBackTo(t, during(10*time.Second, other, during(20*time.Second, outage, other)))
		time.Sleep(11 * time.Second)
		ix.expect(t, "/cid/"+cidOf("theirs"), 503, "")
		if got := ix.warning(); !strings.Contains(got, "504") {
			t.Errorf("got the warning %q, want the status", got)
		}
		time.Sleep(12 * time.Second)
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
	})
}

func TestURLsOfAFollowedIndexWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		ix.fallBackTo(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Scheme == "http" {
				http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusMovedPermanently)
			} else {
				other.ServeHTTP(w, r)
			}
		})
		if err := ix.fallback.SetTarget(Target{URL: otherURL + "/providers/"}); err != nil {
			t.Fatal(err)
		}
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
		ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
		ix.expectSent(t, 3) // only the first lookup is redirected

		ix.fallBackTo(t, http.NotFound)
		synctest.Wait()
		if got := ix.warning(); !strings.Contains(got, "does not serve lookups") {
			t.Errorf("got the warning %q before any lookup, want one about the URL", got)
		}
	})
}

func TestOnlyTheRateLimitsRequests(t *testing.T) {
	const lookups = 200
	for _, c := range []struct {
		rate  int
		delay time.Duration
		want  int64
	}{{rate: 10, want: 20 + 4}, {rate: DefaultRate, delay: time.Hour, want: lookups}} {
		synctest.Test(t, func(t *testing.T) {
			ix, other := newPair(t, Config{Rate: c.rate})
			ix.fallBackTo(t, delayed(c.delay, other))
			for n := range lookups {
				other.add(n, record("remote"))
			}
			var clients sync.WaitGroup
			for n := range lookups {
				clients.Go(func() {
					if status := ix.do(http.MethodGet, "/cid/"+cidOf(n), nil).Code; status != 200 && status != 503 {
						t.Errorf("got status %d, want 200 or 503", status)
					}
				})
			}
			clients.Wait()
			ix.expectSent(t, c.want)
		})
	}
}

func TestOneClientCannotUseTheWholeRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newPair(t, Config{Rate: 10})
		greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
		var lookups sync.WaitGroup
		for n := range 200 {
			lookups.Go(func() {
				ix.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(greedy, "GET", "/cid/"+cidOf(n), nil))
			})
		}
		synctest.Wait()
		ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther)
		lookups.Wait()
	})
}

func TestFullBatchFromADistantIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, other := newPair(t, Config{})
		ix.fallBackTo(t, delayed(time.Second, other))
		ix.expect(t, "/cid/"+cidOf("absent"), 404, "")
		for _, name := range fullBatch() {
			other.add(name, record("remote"))
		}
		for n := range 99 {
			other.add(1, record(fmt.Sprint(n)))
		}
		b := ix.batch(t, fullBatch()...)
		if len(b.MultihashResults) != find.MaxBatch {
			t.Fatalf("found %d keys, want %d", len(b.MultihashResults), find.MaxBatch)
		}
		if got := len(b.MultihashResults[1].ProviderResults); got != 100 {
			t.Errorf("got %d records of the popular key, want 100", got)
		}
	})
}

func TestLargeResponseIsTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newPair(t, Config{})
		r := record("remote")
		r.Metadata = bytes.Repeat([]byte{1}, 10_000)
		line, _ := r.MarshalJSON()
		last := record("last")
		lastLine, _ := last.MarshalJSON()
		ix.fallBackTo(t, respond(200, "Content-Type", api.MediaNDJSON, strings.Repeat(string(line)+"\n", 300)+string(lastLine)))
		ix.expect(t, "/cid/"+cidOf("theirs")+"?provider="+provider("last").String(), 200, fromOther)
		if w := ix.expect(t, "/cid/"+cidOf("theirs"), 200, fromOther); w.Header().Get(find.HeaderLeftOut) == "" {
			t.Errorf("got the headers %v, want %s", w.Header(), find.HeaderLeftOut)
		}
		ix.expect(t, "/cid/"+cidOf("theirs")+"?provider="+provider("omitted").String(), 503, "")
	})
}

func TestCacheIsBounded(t *testing.T) {
	for size, limit := range map[int]int{0: cacheEntries, maxReplyBytes: cacheBytes / maxReplyBytes} {
		c := newCache()
		for n := range limit + 10 {
			k := key{id: fmt.Sprint(n)}
			c.join(k, func() bool { return true })
			c.finish(k, reply{bytes: size})
		}
		if got := c.finished.Len() + len(c.running); got > limit || got < limit-1 {
			t.Errorf("the cache has %d replies of %d bytes, want about %d", got, size, limit)
		}
	}
}

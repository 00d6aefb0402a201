package fallback

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// newMergingPair is like newPair with Target.Merge. The other index has both providers of the key "ours", and responds after a delay.
func newMergingPair(t *testing.T, cfg Config, delay time.Duration) (ix, other *index) {
	ix, other = newPair(t, cfg)
	other.add("ours", record("local"))
	ix.merge = true
	ix.fallBackTo(t, delayed(delay, other))
	return ix, other
}

func expectProviders(t *testing.T, body string, local, remote int) {
	t.Helper()
	if strings.Count(body, provider("local").String()) != local || strings.Count(body, provider("remote").String()) != remote {
		t.Errorf("got %s, want the local provider %d times and the remote one %d times", body, local, remote)
	}
}

func TestMergeAddsProvidersOnEveryRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newMergingPair(t, Config{}, 100*time.Millisecond)
		if b := ix.batch(t, "ours"); len(b.MultihashResults[0].ProviderResults) != 2 || len(b.Fallback) > 0 {
			t.Errorf("got the batch %+v, want a local hit with two records", b)
		}
		for _, path := range lookupPaths("ours") {
			expectProviders(t, ix.expect(t, path, 200, "").Body.String(), 1, 1)
			expectProviders(t, ix.expect(t, path+"?fallback=false", 200, "").Body.String(), 1, 0)
		}
	})
}

func TestMergeNeverDisplacesLocalProviders(t *testing.T) {
	gateway := []byte{0xa0, 0x12, 0}
	for name, change := range map[string]func(*find.ProviderResult){
		"as usable":             func(*find.ProviderResult) {},
		"unreachable publisher": func(r *find.ProviderResult) { r.Unreachable = true },
		"private address":       func(r *find.ProviderResult) { r.Provider.Addrs = r.Provider.Addrs[1:] },
	} {
		synctest.Test(t, func(t *testing.T) {
			ix, other := newMergingPair(t, Config{}, time.Millisecond)
			own, second := record("local"), record("local")
			second.ContextID, second.Metadata = []byte("second"), gateway
			for _, r := range []find.ProviderResult{own, second} {
				change(&r)
				ix.add("popular", r)
			}
			for n := range 400 {
				other.add("popular", record(fmt.Sprint(n)))
			}
			routes, limited := "/routing/v1/providers/"+cidOf("popular"), "/cid/"+cidOf("popular")+"?limit=3"
			for _, c := range []struct {
				target, accept string
				local, total   int
			}{
				{routes, api.MediaNDJSON, 2, 256}, {routes, api.MediaJSON, 1, 100},
				{limited, api.MediaNDJSON, 2, 3}, {limited, api.MediaJSON, 2, 3},
			} {
				for range 10 {
					body := ix.get(c.target, "Accept", c.accept).Body.String()
					local, total := strings.Count(body, provider("local").String()), strings.Count(body, `"ID"`)
					if local != c.local || total != c.total {
						t.Fatalf("%s: %+v: got %d local records of %d", name, c, local, total)
					}
				}
			}
			batch := ix.do(http.MethodPost, "/cid?limit=3", strings.NewReader(`{"Cids":["`+cidOf("popular")+`"]}`))
			expectProviders(t, batch.Body.String(), 2, 0)
		})
	}
}

func TestOneLocalProviderCannotHideTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newMergingPair(t, Config{}, time.Millisecond)
		for n := range 100 {
			r := record("local")
			r.ContextID = fmt.Append(nil, n)
			ix.add("ours", r)
		}
		for _, accept := range []string{api.MediaNDJSON, api.MediaJSON} {
			expectProviders(t, ix.get("/cid/"+cidOf("ours")+"?limit=20", "Accept", accept).Body.String(), 19, 1)
		}
	})
}

func TestConcurrentStreamsHaveAllLocalResultsImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newMergingPair(t, Config{}, 5*time.Second)
		const records = 50
		for n := range records {
			r := record("local")
			r.ContextID = fmt.Append(nil, n)
			ix.add("large", r)
		}
		var responses []*httptest.ResponseRecorder
		var clients sync.WaitGroup
		for range 3 {
			r, w := httptest.NewRequest(http.MethodGet, "/cid/"+cidOf("large"), nil), httptest.NewRecorder()
			r.Header.Set("Accept", api.MediaNDJSON)
			responses = append(responses, w)
			clients.Go(func() { ix.ServeHTTP(w, r) })
		}
		synctest.Wait()
		for _, w := range responses {
			expectProviders(t, w.Body.String(), records, 0)
		}
		clients.Wait()
		expectProviders(t, responses[0].Body.String(), records, 0)
	})
}

func TestMergeStreamsLocalResultsImmediately(t *testing.T) {
	for _, path := range lookupPaths("ours") {
		synctest.Test(t, func(t *testing.T) {
			ix, _ := newMergingPair(t, Config{}, time.Second)
			r, w := httptest.NewRequest(http.MethodGet, path, nil), &timedRecorder{ResponseRecorder: httptest.NewRecorder()}
			r.Header.Set("Accept", api.MediaNDJSON)
			start := time.Now()
			ix.ServeHTTP(w, r)
			if !w.firstFlush.Equal(start) {
				t.Errorf("%s: the first result took %v, want no delay", path, w.firstFlush.Sub(start))
			}
			expectProviders(t, w.Body.String(), 1, 1)
		})
	}
}

type timedRecorder struct {
	*httptest.ResponseRecorder
	firstFlush time.Time
}

func (w *timedRecorder) Flush() {
	if w.firstFlush.IsZero() && w.Body.Len() > 0 {
		w.firstFlush = time.Now()
	}
}

func TestLocalHitSurvivesTheOtherIndex(t *testing.T) {
	for name, other := range map[string]http.HandlerFunc{
		"hung":   delayed(time.Hour, nil),
		"error":  respond(500, "Content-Type", "text/plain", "broken"),
		"denial": respond(410, "Content-Type", "text/plain", "taken down"),
	} {
		synctest.Test(t, func(t *testing.T) {
			ix, _ := newMergingPair(t, Config{}, time.Millisecond)
			ix.fallBackTo(t, other)
			start := time.Now()
			w := ix.expect(t, "/cid/"+cidOf("ours"), 200, "")
			if isPartial := w.Header().Get(find.HeaderPartial) != ""; isPartial == (name == "denial") || time.Since(start) > briefWait {
				t.Errorf("%s: got the headers %v after %v", name, w.Header(), time.Since(start))
			}
			if b := ix.batch(t, "ours"); len(b.MultihashResults) != 1 {
				t.Errorf("%s: got the batch %+v, want the local hit", name, b)
			}
		})
	}
}

func TestMissesHavePriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 10
		ix, _ := newMergingPair(t, Config{Rate: rate}, time.Millisecond)
		for n := range 20 * rate {
			ix.add(n, record("local"))
			ix.expect(t, "/cid/"+cidOf(n), 200, "")
		}
		misses := []any{"theirs"}
		for len(misses) < burstSeconds*rate {
			misses = append(misses, -len(misses))
		}
		if b := ix.batch(t, misses...); len(b.Unknown) > 0 || ix.warning() != "" {
			t.Errorf("got %d unknown keys and the warning %q, want none", len(b.Unknown), ix.warning())
		}
	})
}

func TestResponseToAForwardedLookupIsNotCachedForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ix, _ := newMergingPair(t, Config{}, time.Millisecond)
		r, w := httptest.NewRequest(http.MethodGet, "/cid/"+cidOf("ours"), nil), httptest.NewRecorder()
		r.Header.Set(loopHeader, "cdn, "+loopToken)
		ix.ServeHTTP(w, r)
		expectProviders(t, w.Body.String(), 1, 0)
		if got := w.Result().Header.Get("Cache-Control"); got != "no-store" {
			t.Errorf("got Cache-Control %q, want no-store", got)
		}
	})
}

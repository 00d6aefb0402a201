package fanout

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/network/fair"
)

func TestExcessLookupsWaitAndAreThenRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const running, excess = 10, 7
		backends, ds := dials("a")
		ds[0].set("wait 900ms")
		f := New(Config{Backends: backends})
		f.queue = newQueue(running, f.metrics)
		handler := find.NewHandler(f, find.Config{Frontend: true})

		var mu sync.Mutex
		var lookups sync.WaitGroup
		start, answered, refusedAfter := time.Now(), 0, make(map[time.Duration]int)
		for n := range running + maxQueued + excess {
			lookups.Go(func() {
				w := httptest.NewRecorder()
				handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/multihash/"+numberedKey(n).B58String(), nil))
				mu.Lock()
				defer mu.Unlock()
				switch {
				case w.Code == http.StatusNotFound:
					answered++
				case w.Code == http.StatusServiceUnavailable && w.Header().Get("Retry-After") != "" &&
					strings.Contains(w.Body.String(), "the index is overloaded"):
					refusedAfter[time.Since(start)]++
				default:
					t.Errorf("got %d %q, want a miss or a refusal with Retry-After", w.Code, w.Body)
				}
			})
		}
		synctest.Wait()
		if b, err := f.FindBatch(t.Context(), []multihash.Multihash{mh}); err != nil || len(b.Unknown) != 1 {
			t.Errorf("a batch got %+v, %v; want its key to be unknown", b, err)
		}
		lookups.Wait()

		if asked := int(ds[0].asked.Load()); answered != 3*running || asked != answered {
			t.Errorf("got %d misses from %d queries, want %d of each", answered, asked, 3*running)
		}
		if len(refusedAfter) != 2 || refusedAfter[900*time.Millisecond] != excess || refusedAfter[maxQueueTime] == 0 {
			t.Errorf("got refusals after %v, want %d after the first answers, and the others after %v", refusedAfter, excess, maxQueueTime)
		}
		if took, missing := oneFind(t, f); took != 900*time.Millisecond || len(missing) > 0 {
			t.Errorf("after the overload, a lookup took %v and lacked %v", took, missing)
		}
	})
}

func TestOverloadDelaysOnlyTheClientThatCausesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a")
		ds[0].set("wait 100ms")
		f := New(Config{Backends: backends})
		f.queue = newQueue(1, f.metrics)
		greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
		var lookups sync.WaitGroup
		for n := range 2 * maxQueued {
			lookups.Go(func() { _, _ = f.FindBatch(greedy, []multihash.Multihash{numberedKey(n)}) })
		}
		synctest.Wait()
		if took, missing := oneFind(t, f); took > 300*time.Millisecond || len(missing) > 0 {
			t.Errorf("the other client's lookup took %v and lacked %v, want an answer after two lookups of the first", took, missing)
		}
		lookups.Wait()
	})
}

func TestSlowConsumerDoesNotDelayOtherLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a")
		ds[0].set("p/context/metadata")
		f := New(Config{Backends: backends})
		f.queue = newQueue(1, f.metrics)
		for range f.Find(t.Context(), mh) {
			if took, missing := oneFind(t, f); took > 0 || len(missing) > 0 {
				t.Errorf("the other lookup took %v and lacked %v", took, missing)
			}
			return
		}
		t.Error("got no result")
	})
}

func TestWithoutBudgetOnlyFailuresQueryTheReserve(t *testing.T) {
	for step, want := range map[string]string{"wait 100ms": "a", "fail": "ab", "hang": "ab"} {
		synctest.Test(t, func(t *testing.T) {
			p := newZonedPool("x", 2, "x p", "y p")
			p.hedges = rate.NewLimiter(0, 0)
			p.backends[0].set(step)
			if got, _ := p.lookUp(t, mh); got != want {
				t.Errorf("%s: the lookup queried %q, want %q", step, got, want)
			}
		})
	}
}

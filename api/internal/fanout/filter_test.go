package fanout

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api/find"
)

// lacking is a fake implementation of Filters. If it maps a backend's name to true, that backend's filter rules out every key.
type lacking map[string]bool

func (l lacking) Key(multihash.Multihash) uint64 { return 1 }
func (l lacking) Of(name string) Filter {
	if _, ok := l[name]; !ok {
		return nil
	}
	return lacks{l, name}
}

type lacks struct {
	of   lacking
	name string
}

func (l lacks) Lacks(uint64) bool { return l.of[l.name] }
func (l lacks) Found(uint64)      { l.of[l.name] = false }

// TestFilterSkipsBackendWithoutKey checks that a backend whose filter rules out a key is not queried, and counts as having answered
// "not found", even while it is down. A backend whose filter is no longer valid is queried.
func TestFilterSkipsBackendWithoutKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		has, down := &actor{steps: []string{"P/a/x"}}, &actor{steps: []string{"fail"}}
		filters := lacking{"down": true}
		f := New(Config{Backends: []Backend{{Name: "has", Finder: has}, {Name: "down", Finder: down}}, Filters: filters})
		ask := func() (results int, partial bool) {
			for _, err := range f.Find(t.Context(), mh) {
				if err == nil {
					results++
				}
				var pe *find.PartialError
				partial = partial || errors.As(err, &pe)
			}
			return results, partial
		}
		if results, partial := ask(); results != 1 || partial {
			t.Errorf("%d results, partial: %v", results, partial)
		}
		b, err := f.FindBatch(t.Context(), []multihash.Multihash{mh})
		if err != nil || len(b.Results) != 1 || len(b.Unknown)+len(b.Missing) > 0 {
			t.Errorf("batch: %+v, %v", b, err)
		}
		filters["down"] = false
		if results, partial := ask(); results != 1 || !partial {
			t.Errorf("without its filter: %d results, partial: %v", results, partial)
		}
		synctest.Wait()
	})
}

// TestFilterSpotCheckCatchesFalseNegatives checks spot checks, which occasionally query a backend although its filter rules out the
// key. If the filter has a false negative, such a lookup must return the correct results and report the error to the filter. Spot
// checks must add only a few queries.
func TestFilterSpotCheckCatchesFalseNegatives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		right, wrong := &counted{Finder: &actor{}}, &counted{Finder: &actor{steps: []string{"P/a/x"}}}
		filters := lacking{"right": true, "wrong": true}
		f := New(Config{Backends: []Backend{{Name: "right", Finder: right}, {Name: "wrong", Finder: wrong}}, Filters: filters})
		f.spotChecks.oneIn = 1
		for name, ask := range map[string]func() int{
			"a lookup": func() (n int) {
				for _, err := range f.Find(t.Context(), mh) {
					if err != nil {
						t.Error(err)
					}
					n++
				}
				return n
			},
			"a batch": func() int {
				b, err := f.FindBatch(t.Context(), []multihash.Multihash{mh})
				if err != nil {
					t.Error(err)
				}
				return len(b.Results)
			},
		} {
			filters["wrong"] = true
			if n := ask(); n != 1 || filters["wrong"] {
				t.Errorf("%s: %d results; the filter was told: %v", name, n, !filters["wrong"])
			}
		}
		filters["wrong"], wrong.Finder = true, &actor{}
		time.Sleep(time.Minute)
		before := right.asked.Load()
		for range 10 * spotChecksPerSecond {
			for range f.Find(t.Context(), mh) {
				t.Error("there is nothing")
			}
		}
		if n := right.asked.Load() - before; n != spotChecksPerSecond/2 {
			t.Errorf("%d questions at once", n)
		}
		f.spotChecks = newSpotChecker(f.filters, &f.meter)
		f.spotChecks.asked.SetLimit(rate.Inf)
		for before = right.asked.Load(); right.asked.Load() == before; {
			for range f.Find(t.Context(), mh) {
				t.Error("there is nothing")
			}
		}
	})
}

func TestFilterSpotCheckReturnsEachResultOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends := []Backend{
			{Name: "first", Finder: &actor{steps: []string{"P/a/x"}}},
			{Name: "second", Finder: &actor{steps: []string{"P/a/x"}}},
		}
		f := New(Config{Backends: backends, Filters: lacking{"first": true, "second": true}})
		f.spotChecks.oneIn = 1
		results := 0
		for _, err := range f.Find(t.Context(), mh) {
			if err != nil {
				t.Fatal(err)
			}
			results++
		}
		if results != 1 {
			t.Errorf("got %d results from two replicas, want 1", results)
		}
	})
}

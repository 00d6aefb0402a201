package fanout

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

func findAll(t *testing.T, f *Finder) (text string) {
	t.Helper()
	for r, err := range f.Find(t.Context(), mh) {
		if err != nil {
			return text + " " + err.Error()
		}
		text += " " + string(r.ContextID)
	}
	return text
}

// TestCacheServesCompleteResponses checks that a response is cached for the configured time if it has results and is complete. The
// cached response is invalidated when a backend reports a change in its content.
func TestCacheServesCompleteResponses(t *testing.T) {
	for name, c := range map[string]struct {
		steps, other []string
		cacheFor     time.Duration
		then         func(f *Finder)
		asked        int64 // expected number of queries to the backend during two lookups
	}{
		"again":          {steps: []string{"P/a/x"}, cacheFor: 5 * time.Second, asked: 1},
		"switched off":   {steps: []string{"P/a/x"}, asked: 2},
		"nothing found":  {cacheFor: 5 * time.Second, asked: 2},
		"one is missing": {steps: []string{"P/a/x"}, other: []string{"fail"}, cacheFor: 5 * time.Second, asked: 2},
		"too late":       {steps: []string{"P/a/x"}, cacheFor: 5 * time.Second, then: func(*Finder) { time.Sleep(5 * time.Second) }, asked: 2},
		"other holdings": {steps: []string{"P/a/x"}, cacheFor: 5 * time.Second, then: func(f *Finder) {
			f.SetHoldings([]Holdings{{Backend: "b", AsOf: time.Now(), Coverage: admin.Coverage{Version: "2"}}})
		}, asked: 2},
		"kept shorter from now on": {steps: []string{"P/a/x"}, cacheFor: 5 * time.Second, then: func(f *Finder) { f.SetCacheFor(time.Second) }, asked: 2},
		"kept longer from now on":  {steps: []string{"P/a/x"}, cacheFor: time.Second, then: func(f *Finder) { f.SetCacheFor(5 * time.Second) }, asked: 2},
		"other backends": {steps: []string{"P/a/x"}, cacheFor: 5 * time.Second, then: func(f *Finder) {
			l := f.links.Load().all[0]
			f.SetBackends([]Backend{{Name: l.Name, Finder: l.Finder}})
		}, asked: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &counted{Finder: &actor{steps: c.steps}}
				f := New(Config{CacheFor: c.cacheFor, Backends: []Backend{{Name: "b", Finder: b}, {Name: "other", Finder: &actor{steps: c.other}}}})
				first := findAll(t, f)
				if c.then != nil {
					c.then(f)
				}
				if again := findAll(t, f); again != first {
					t.Errorf("%q, then %q", first, again)
				}
				synctest.Wait()
				if n := b.asked.Load(); n != c.asked {
					t.Errorf("asked %d times, want %d", n, c.asked)
				}
			})
		})
	}
}

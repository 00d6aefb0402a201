package blockcheck

import (
	"context"
	"iter"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/network/fair"
)

// slowMisses takes a second to find nothing.
type slowMisses struct{ find.Finder }

func (slowMisses) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(func(find.ProviderResult, error) bool) { time.Sleep(time.Second) }
}

func TestVisitorsTakeTurnsForChecks(t *testing.T) {
	const path = Path + "bafkqaaa/12D3KooW9pPhfFjfCsduaCJiXUXEqCvu7rVQPujGHk1sHiiVdNbQ"
	synctest.Test(t, func(t *testing.T) {
		h := NewHandler(slowMisses{}, false)
		check := func(ctx context.Context) int {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, nil))
			return w.Code
		}
		greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
		var checks sync.WaitGroup
		for range 20 * maxConcurrentChecks {
			checks.Go(func() { check(greedy) })
		}
		synctest.Wait()
		start := time.Now()
		if status := check(t.Context()); status != http.StatusNotFound || time.Since(start) > 2*time.Second {
			t.Errorf("the other visitor got %d after %v, want 404 within 2 s", status, time.Since(start))
		}
		checks.Wait()
	})
}

package ipnihttp

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/signpost-index/signpost/ingest/schema"
)

// If new fetches got the free memory, all fetches would end up with a part of their body, and only one at a time could finish.
func TestBudgetGivesFreeMemoryToTheOldestFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(schema.MaxBlockBytes + 4*freeBytes)
		ctx, cancel := context.WithCancel(t.Context())
		grow := func(r *reservation, total int64) chan error {
			result := make(chan error, 1)
			go func() { result <- r.grow(ctx, total) }()
			synctest.Wait()
			return result
		}
		inOverflow, huge, finished, older, newer := &reservation{b: b}, &reservation{b: b}, &reservation{b: b}, &reservation{b: b},
			&reservation{b: b}
		grow(inOverflow, schema.MaxBlockBytes)
		grow(huge, schema.MaxBlockBytes)
		if len(grow(finished, 3*freeBytes))+len(grow(older, freeBytes)) != 2 {
			t.Fatal("a fetch that waits for a huge block holds up small ones")
		}
		newerGrown := grow(newer, freeBytes)
		olderGrown := grow(older, 4*freeBytes)
		finished.release()
		synctest.Wait()
		if len(olderGrown) != 1 || len(newerGrown) != 0 {
			t.Errorf("%d older and %d newer fetches got the free memory, want only the older one", len(olderGrown), len(newerGrown))
		}
		cancel()
		synctest.Wait()
		for _, r := range []*reservation{inOverflow, huge, older, newer} {
			r.release()
		}
		if used := b.Used(); used != 0 {
			t.Errorf("%d bytes are reserved after all fetches have ended, want 0", used)
		}
	})
}

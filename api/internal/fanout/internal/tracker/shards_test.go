package tracker

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker/trackertest"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// changingBackend is a fake backend whose content the test changes between polls. It keeps every version of its report, so that it can list
// the changes since any cursor.
type changingBackend struct {
	mu       sync.Mutex // guards the other fields
	header   admin.Coverage
	versions []map[peer.ID]admin.CoveredPublisher
	down     bool
}

func (b *changingBackend) Coverage(ctx context.Context) (admin.Coverage, error) { return b.changes("") }

func (b *changingBackend) changes(cursor string) (admin.Coverage, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.down {
		return admin.Coverage{}, admin.ErrUnavailable
	}
	c, current := b.header, b.versions[len(b.versions)-1]
	c.Cursor, c.Since = fmt.Sprint(len(b.versions)-1), cursor
	var known map[peer.ID]admin.CoveredPublisher
	if n := 0; cursor != "" {
		_, _ = fmt.Sscan(cursor, &n) // cannot fail, because this backend issued the cursor
		known = b.versions[n]
	}
	for id, p := range current {
		if known[id].Log != p.Log {
			c.Publishers = append(c.Publishers, p)
		}
	}
	for id := range known {
		if _, kept := current[id]; !kept {
			c.Removed = append(c.Removed, id)
		}
	}
	return c, nil
}

// deltaBackend is a changingBackend that also supports incremental reports, which list only the changes since a cursor.
type deltaBackend struct{ *changingBackend }

func (b deltaBackend) CoverageSince(_ context.Context, cursor string) (admin.Coverage, error) {
	return b.changes(cursor)
}

func (b *changingBackend) setItems(id peer.ID, items uint64) {
	current := b.versions[len(b.versions)-1]
	current[id] = trackertest.Publisher(fmt.Sprintf("%s:x%d", string(id), items))
	if items == 0 {
		delete(current, id)
	}
}

// TestIncrementalReportsGiveTheSameDecisions lets two Pollers follow the same random pool. One receives only changes, and reuses
// its results for unchanged shards. The other receives complete reports, and therefore evaluates everything in each round.
func TestIncrementalReportsGiveTheSameDecisions(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	synctest.Test(t, func(t *testing.T) {
		var pool []*changingBackend
		var withDeltas, withoutDeltas []*Member
		for _, name := range []string{"a", "b", "c"} {
			b := &changingBackend{header: admin.Coverage{ID: peer.ID(name), Replicas: 2}}
			b.versions = append(b.versions, make(map[peer.ID]admin.CoveredPublisher))
			pool = append(pool, b)
			withDeltas = append(withDeltas, newMember(name, deltaBackend{b}))
			withoutDeltas = append(withoutDeltas, newMember(name, b))
		}
		incremental, complete := newFixedPool(withDeltas...), newFixedPool(withoutDeltas...)
		go NewPoller(incremental).Run(t.Context(), nil)
		go NewPoller(complete).Run(t.Context(), nil)
		time.Sleep(holdings.PollEvery / 2)

		outcomes := make(map[bool]int)
		for round := range 600 {
			synctest.Wait()
			changePool(rng, pool)
			time.Sleep(holdings.PollEvery)
			got, want := incremental.coverage.Load(), complete.coverage.Load()
			if !slices.Equal(got.stale, want.stale) {
				t.Fatalf("round %d: got the stale backends %v, want %v", round, got.stale, want.stale)
			}
			for _, names := range [][]string{{"a"}, {"b"}, {"c"}, {"a", "b"}, {"b", "c"}} {
				dispensable := want.CompleteWithout(names, time.Now())
				if got.CompleteWithout(names, time.Now()) != dispensable {
					t.Fatalf("round %d: complete without %v: got %v, want %v", round, names, !dispensable, dispensable)
				}
				outcomes[dispensable]++
			}
		}
		if outcomes[true] < 100 || outcomes[false] < 100 {
			t.Errorf("the history is too uniform: its outcomes are %v", outcomes)
		}
	})
}

// changePool makes at most one random change to the backends.
func changePool(rng *rand.Rand, pool []*changingBackend) {
	for _, b := range pool {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.versions = append(b.versions, maps.Clone(b.versions[len(b.versions)-1]))
	}
	b, id, items := pool[rng.IntN(len(pool))], peer.ID(fmt.Sprint("p", rng.IntN(4))), rng.Uint64N(4)
	switch rng.IntN(16) {
	case 0, 1, 2:
		b.setItems(id, items)
	case 3, 4, 5, 6:
		for _, b := range pool {
			b.setItems(id, items)
		}
	case 7:
		b.down = !b.down && rng.IntN(3) == 0
	case 8:
		b.header.Frozen = rng.IntN(4) == 0
	case 9:
		b.header.Incomplete, b.header.Unwritable = rng.IntN(4) == 0, rng.IntN(4) == 0
	}
}

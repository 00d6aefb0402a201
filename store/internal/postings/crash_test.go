package postings

import (
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// TestPowerLoss simulates power losses at random points during puts, flushes, compactions and splits. After each one, the index must
// contain everything up to Flushed, and nothing that was never written. Replaying the later puts must restore the complete state.
func TestPowerLoss(t *testing.T) {
	slowtest.Mark(t)
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	disk := vfs.NewCrashableMem()
	m := newModel(rng, Config{FS: disk, Dir: "data", MemoryBytes: 1, fill: 1})
	m.x = openTest(t, m.cfg)
	for range soak(5) {
		for range 3 + rng.IntN(40) {
			m.put(t)
			if rng.IntN(20) == 0 {
				flush(t, m.x)
			}
			if rng.IntN(20) == 0 {
				if err := m.x.Compact(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		// Simulate a power loss by cloning the disk. The index is still open, so its background work continues during the clone.
		flushed := m.x.Flushed()
		disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
		if err := m.x.Close(); err != nil {
			t.Fatal(err)
		}
		m.cfg.FS = disk
		m.x = openTest(t, m.cfg)
		if m.x.Flushed() < flushed {
			t.Fatalf("flushed fell from %d to %d", flushed, m.x.Flushed())
		}
		m.checkBetween(t)
		m.replay(t)
		m.check(t, rng.Uint64N(37))
	}
}

// checkBetween checks that the index contains every put up to the position that Flushed returns, and nothing that was never written.
func (m *model) checkBetween(t *testing.T) {
	t.Helper()
	for n := m.rng.Uint64N(23); n < modelHashes; n += 23 {
		got, err := m.x.Find(testHash(n))
		if err != nil {
			t.Fatal(err)
		}
		has := make(map[uint64]bool)
		for _, id := range got {
			has[id] = true
		}
		for _, id := range m.want(n, m.x.Flushed()) {
			if !has[id] {
				t.Fatalf("%d of record %d is lost", n, id)
			}
		}
		for _, id := range m.want(n, m.pos) {
			delete(has, id)
		}
		if len(has) > 0 {
			t.Fatalf("%d is in %v", n, has)
		}
	}
}

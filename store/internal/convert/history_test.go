package convert_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func scaled(short, long int) int {
	if testing.Short() {
		return short
	}
	return long
}

// publishRandom appends up to n advertisements, most of which reuse one of a few contexts.
func (c *chain) publishRandom(rng *rand.Rand, n int) []*ad {
	kinds := []facts.Kind{facts.Addition, facts.Addition, facts.Addition, facts.Addition, facts.Update, facts.Removal, facts.Neutral}
	first := len(c.ads)
	for range 1 + rng.IntN(n) {
		a := c.publish(kinds[rng.IntN(len(kinds))], fmt.Sprint(string(c.publisher), rng.IntN(4)))
		a.extended = a.kind != facts.Removal && rng.IntN(6) == 0
	}
	return c.ads[first:]
}

func (c *chain) withVerdict(verdict rows.Verdict) []*ad {
	return slices.DeleteFunc(slices.Clone(c.ads), func(a *ad) bool { return a.verdict != verdict })
}

func (c *chain) uniqueContext() string { return fmt.Sprint("unique", len(c.w.ads)) }

// randomWorld returns an old store with a random history. Two of its publishers share a provider.
func randomWorld(t testing.TB, rng *rand.Rand) *world {
	w := newWorld(t)
	w.newChain("a", "shared")
	w.newChain("b", "shared")
	w.newChain("c", "single")
	for _, c := range w.chains {
		ads := c.publishRandom(rng, 10)
		if rng.IntN(4) == 0 {
			c.importAll(true)
		} else {
			c.scan(ads...)
		}
	}
	for range rng.IntN(40) {
		w.chains[rng.IntN(len(w.chains))].randomEvent(rng)
	}
	return w
}

func (c *chain) randomEvent(rng *rand.Rand) {
	w, pending := c.w, c.withVerdict(rows.Pending)
	isFrozen := w.s.Frozen.Load()
	switch n := rng.IntN(40); {
	case n < 10:
		c.scan(c.publishRandom(rng, 5)...)
	case n < 22:
		c.apply(pending...)
	case n < 27: // some are left for later
		c.apply(slices.DeleteFunc(pending, func(*ad) bool { return rng.IntN(3) == 0 })...)
	case n < 28: // a gap
		c.publishRandom(rng, 3)
		c.scan(c.publishRandom(rng, 3)...)
	case n < 30: // a fork
		c.ingest(facts.Addition, c.uniqueContext())
		c.ads = c.ads[:len(c.ads)-1]
		c.scan(c.publishRandom(rng, 3)...)
	case n < 32:
		a := c.publish(facts.Addition, c.uniqueContext())
		c.scan(a)
		c.reject(a)
	case n < 35 && !isFrozen && len(pending) > 0:
		if a := pending[0]; a.kind == facts.Addition {
			c.interrupt(a)
		}
	case n == 35 && !isFrozen:
		w.relay()
	case n == 36 && rng.IntN(2) == 0:
		for _, c := range w.chains { // the old store would forget the removals that follow pending additions
			c.apply(c.withVerdict(rows.Pending)...)
		}
		w.removeProvider(c.provider)
	case n == 37:
		w.freeze()
	case n > 37 && isFrozen:
		w.thaw()
		c.reprocessSomeSkipped(rng)
	}
}

func (c *chain) reprocessSomeSkipped(rng *rand.Rand) {
	skipped := slices.DeleteFunc(c.withVerdict(rows.SkippedFrozen), func(a *ad) bool {
		_, isLive := c.metadataOf(a)
		return !isLive
	})
	c.queue(skipped...)
	c.apply(skipped[:rng.IntN(len(skipped)+1)]...)
}

// complete lets the converted store finish its chains. It must not fetch any entries that the old store had stored or given up.
func (w *world) complete() {
	w.t.Helper()
	if w.s.Frozen.Load() {
		for _, c := range w.chains {
			c.sync()
		}
		w.must(w.roles.Unfreeze())
	}
	for _, c := range w.chains {
		done := append(c.withVerdict(rows.Applied), c.withVerdict(rows.Rejected)...)
		c.sync()
		c.check()
		for _, a := range done {
			if a.fetches > 0 {
				w.t.Fatalf("the entries of the addition at %d were fetched again", a.Pos)
			}
		}
	}
}

func (w *world) countFound() (n uint64) {
	mhs := slices.Clone(w.relayed)
	for _, a := range w.ads {
		mhs = append(mhs, a.mhs...)
	}
	for _, mh := range mhs {
		n += uint64(len(storetest.Found(w.t, w.s, mh)))
	}
	return n
}

func TestRandomHistories(t *testing.T) {
	seed := seedtest.Seed(t)
	for n := range scaled(4, 50) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, uint64(n)))
			w := randomWorld(t, rng)
			w.convert()
			for _, c := range w.chains {
				if rng.IntN(2) == 0 {
					c.publishRandom(rng, 3)
				}
			}
			w.complete()

			for _, c := range slices.Repeat(w.chains, 2) {
				c.lostEntries = rng.IntN(2) == 0
				w.must(w.reader.Resync(c.publisher, rng.IntN(2) == 0))
				c.sync()
				c.check()
			}
			if stored, found := w.s.CurrentCounts().Postings, w.countFound(); stored > found {
				t.Fatalf("after a resync the store has %d postings for %d results", stored, found)
			}

			for _, c := range w.chains {
				for i := range 4 {
					c.publish(facts.Removal, fmt.Sprint(string(c.publisher), i))
				}
				c.sync()
				c.check()
				w.must(w.reader.Forget(t.Context(), c.publisher))
			}
			if stored := w.s.CurrentCounts().Postings; stored != w.countFound() || stored != uint64(len(w.relayed)) {
				t.Fatalf("without any log the store has %d postings, want only the %d relayed ones", stored, len(w.relayed))
			}
		})
	}
}

// eventfulWorld returns a closed old store that has rows for all phases of the conversion, and its answers.
func eventfulWorld(t *testing.T, rng *rand.Rand) (*world, []string) {
	w := randomWorld(t, rng)
	w.thaw()
	c := w.newChain("d", "single")
	c.ingest(facts.Addition, "many")
	unfinished := c.publish(facts.Addition, "many")
	c.scan(unfinished)
	c.interrupt(unfinished)
	for range 12 {
		a := c.publish(facts.Addition, "many")
		a.extended = true
		c.scan(a)
		c.apply(a)
	}
	answers := w.answers()
	w.must(w.s.Close())
	return w, answers
}

// requireResumes opens a store whose conversion was interrupted, and lets it finish its chains.
func (w *world) requireResumes(t *testing.T, fs vfs.FS, want []string) {
	t.Helper()
	before := make([]ad, len(w.ads))
	for i, a := range w.ads {
		before[i] = *a
	}
	w.open(fs)
	requireSame(t, w.answers(), want)
	var inLogs uint64
	for _, publisher := range w.reader.Logs.Publishers() {
		for _, s := range w.reader.Logs.Segments(publisher) {
			inLogs += s.Multihashes
		}
	}
	if all := w.s.CurrentCounts().Postings; inLogs+uint64(len(w.relayed)) != all {
		t.Fatalf("the items have %d multihashes, and %d are relayed, but the store has %d", inLogs, len(w.relayed), all)
	}
	w.complete()
	w.must(w.s.Close())
	for i, a := range w.ads {
		*a = before[i]
	}
}

// clonableFS can be cloned while it is in use, with mu held. These two methods of vfs.MemFS deadlock with a concurrent CrashClone.
type clonableFS struct {
	*vfs.MemFS
	mu sync.Mutex
}

func (fs *clonableFS) Link(oldName, newName string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.MemFS.Link(oldName, newName)
}

func (fs *clonableFS) Lock(name string) (io.Closer, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.MemFS.Lock(name)
}

func TestPowerLossAtAnyPoint(t *testing.T) {
	rng := storetest.Rand(t)
	w, want := eventfulWorld(t, rng)
	fs := &clonableFS{MemFS: w.fs}
	var disks []*vfs.MemFS
	cloneRNG := rand.New(rand.NewPCG(rng.Uint64(), 0))
	cfg := smallSteps(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
			fs.mu.Lock()
			defer fs.mu.Unlock()
			disks = append(disks, w.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: cloneRNG.IntN(2) * 50, RNG: cloneRNG}))
		}
		return nil
	})))
	cfg.LogBytes = 1 // each step is synced
	s, _ := storetest.OpenReader(t, cfg)
	w.must(s.Close())
	stride := max(len(disks)/scaled(3, 30), 1)
	for i := rng.IntN(stride); i < len(disks); i += stride {
		t.Logf("power loss before sync %d of %d", i, len(disks))
		w.requireResumes(t, disks[i], want)
	}
}

func TestDiskFailureAtAnyPoint(t *testing.T) {
	rng := storetest.Rand(t)
	w, want := eventfulWorld(t, rng)
	// attempt fails some writes after the given number, and returns how many there were.
	attempt := func(allowed, failing int64) int64 {
		disk := w.fs.CrashClone(vfs.CrashCloneCfg{})
		var writes atomic.Int64
		cfg := smallSteps(errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
				return nil
			}
			if n := writes.Add(1); n > allowed && n <= allowed+failing {
				return syscall.ENOSPC
			}
			return nil
		})))
		cfg.LogBytes, cfg.HealMin, cfg.HealMax = 2<<10, time.Microsecond, time.Millisecond
		s, err := open.Store(cfg)
		switch {
		case err == nil:
			if w.s = s.State; s.Sync() == nil { // otherwise it is recovering from a later failure
				requireSame(t, w.answers(), want)
			}
			_ = s.Close() // the disk may have failed since
		case !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, engine.ErrFailed):
			t.Fatalf("after %d writes: got %v, want the disk's error", allowed, err)
		}
		w.requireResumes(t, disk, want)
		return writes.Load()
	}
	all := attempt(0, 0)
	stride := max(all/int64(scaled(3, 20)), 1)
	for allowed := rng.Int64N(stride); allowed < all; allowed += stride {
		attempt(allowed, []int64{1, 1 << 40}[rng.IntN(2)])
	}
}

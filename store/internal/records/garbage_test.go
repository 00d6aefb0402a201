package records_test

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// These tests run in virtual time, and leave all reclaiming to the store's background task.

const (
	liveContexts    = 600
	removedContexts = 1800
)

// passCounter is a log destination that counts the reclaim passes.
type passCounter struct{ atomic.Int64 }

func (c *passCounter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("reclaimed the space")) {
		c.Add(1)
	}
	return len(line), nil
}

func openUnattended(t *testing.T, fs vfs.FS) (*state.State, *passCounter) {
	t.Helper()
	passes := new(passCounter)
	cfg := storetest.Config(fs)
	cfg.SyncEvery = time.Second
	cfg.Logger = slog.New(slog.NewTextHandler(passes, nil))
	return storetest.OpenWith(t, cfg), passes
}

// rest lets the background tasks finish.
func rest() {
	time.Sleep(30 * time.Second)
	synctest.Wait()
}

// agedChain is a chain of contexts with one multihash each. All but the last liveContexts are removed again.
type agedChain struct {
	ads      []records.Ad
	contexts []uint64 // the number of each ad's context and multihash
}

func newAgedChain(removed uint64) agedChain {
	var aged agedChain
	c := storetest.NewChain("12D3KooWpublisherpublisherpublisher38b", "12D3KooWproviderproviderproviderpro38b")
	add := func(n uint64, metadata string) {
		aged.ads = append(aged.ads, c.Next(string(storetest.MH(n)), metadata))
		aged.contexts = append(aged.contexts, n)
	}
	for n := range removed + liveContexts {
		add(n, "m")
		if n >= liveContexts {
			add(n-liveContexts, "")
		}
	}
	return aged
}

// apply applies ad i. Like package ingest, it does not put the multihashes of an ad that a known removal supersedes.
func (c agedChain) apply(t *testing.T, s *state.State, i int) {
	t.Helper()
	ad := c.ads[i]
	superseded, err := storetest.RemovedAt(s, ad.Publisher, ad.Provider, ad.ContextID, ad.Pos)
	storetest.Must(t, err)
	switch {
	case len(ad.Metadata) == 0:
		storetest.Write(t, s, ad, storetest.Removal)
	case superseded:
		storetest.Write(t, s, ad, records.Effect{Verdict: rows.Superseded})
	default:
		storetest.Write(t, s, ad, storetest.Content, storetest.MH(c.contexts[i]))
	}
}

func (c agedChain) applyInOrder(t *testing.T, s *state.State) {
	t.Helper()
	for i := range c.ads {
		c.apply(t, s, i)
	}
}

// applyBackward applies all ads but the first, newest first, as a new index does.
func (c agedChain) applyBackward(t *testing.T, s *state.State) {
	t.Helper()
	for i := len(c.ads) - 1; i > 0; i-- {
		c.apply(t, s, i)
	}
}

func (c agedChain) checkLookups(t *testing.T, s *state.State) {
	t.Helper()
	for n := range uint64(removedContexts + liveContexts) {
		if found, want := len(storetest.Found(t, s, storetest.MH(n))) == 1, n >= removedContexts; found != want {
			t.Fatalf("context %d: got found = %v, want %v", n, found, want)
		}
	}
	storetest.Must(t, storetest.Sound(s))
}

// contentBytes returns the size of a store without the ledger.
func contentBytes(t *testing.T, s *state.State) int64 {
	t.Helper()
	stats, err := records.On(s).Stats()
	storetest.Must(t, err)
	return s.RowsBytes() + s.Index.LiveBytes() + stats.LogBytes - stats.LedgerBytes
}

// tightFS reports that it has no free space while full is true.
type tightFS struct {
	vfs.FS
	full atomic.Bool
}

func (fs *tightFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if fs.full.Load() {
		return vfs.DiskUsage{TotalBytes: 1 << 40, UsedBytes: 1 << 40}, nil
	}
	return vfs.DiskUsage{TotalBytes: 1 << 40, AvailBytes: 1 << 40}, nil
}

// TestSpaceDoesNotDependOnHistory compares stores that have read an aged chain with one that has only seen its live content.
func TestSpaceDoesNotDependOnHistory(t *testing.T) {
	var fresh int64
	synctest.Test(t, func(t *testing.T) {
		s, _ := openUnattended(t, vfs.NewMem())
		newAgedChain(0).applyInOrder(t, s)
		storetest.Must(t, s.EmptyLog(t.Context()))
		fresh = contentBytes(t, s)
	})
	chain := newAgedChain(removedContexts)
	restart := func(t *testing.T, s *state.State, fs vfs.FS) *state.State {
		storetest.Must(t, s.Close())
		s, _ = openUnattended(t, fs)
		return s
	}
	for name, history := range map[string]func(*testing.T, *state.State, *tightFS) *state.State{
		"contexts come and go": func(t *testing.T, s *state.State, _ *tightFS) *state.State {
			for i := range chain.ads {
				chain.apply(t, s, i)
				if i%500 == 0 {
					storetest.Must(t, s.EmptyLog(t.Context()))
				}
			}
			return s
		},
		"a new index restarts before its first pass": func(t *testing.T, s *state.State, fs *tightFS) *state.State {
			chain.applyBackward(t, s)
			chain.apply(t, s, 0)
			return restart(t, s, fs)
		},
		"a new index restarts before it can compact": func(t *testing.T, s *state.State, fs *tightFS) *state.State {
			chain.applyBackward(t, s)
			chain.apply(t, s, 0)
			storetest.Must(t, s.EmptyLog(t.Context()), s.CompactRows(t.Context(), []byte{0}, []byte{0xff}))
			fs.full.Store(true)
			rest()
			if size := contentBytes(t, s); size < 2*fresh {
				t.Errorf("got %d bytes on a full disk, want no compaction", size)
			}
			fs.full.Store(false)
			return restart(t, s, fs)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := &tightFS{FS: vfs.NewMem()}
				s, _ := openUnattended(t, fs)
				s = history(t, s, fs)
				rest()
				if size := contentBytes(t, s); float64(size) > 1.3*float64(fresh) {
					t.Errorf("got %d bytes, want at most 1.3 times the %d of a new store", size, fresh)
				}
				chain.checkLookups(t, s)
			})
		})
	}
}

// TestNeededTombstonesWaitWithoutPasses delays the oldest ad of a chain. The store must keep all removals without trying to reclaim
// them again and again, and must reclaim them afterwards, although nothing else is removed.
func TestNeededTombstonesWaitWithoutPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, passes := openUnattended(t, vfs.NewMem())
		chain := newAgedChain(removedContexts)
		chain.applyBackward(t, s)
		lastPass := func() (at time.Time) {
			storetest.Must(t, s.SerializeReclaim(func(g *state.Garbage) error { at = g.LastPass; return nil }))
			return at
		}
		rest()
		first := lastPass()
		rest()
		if lastPass() != first || passes.Load() != 0 {
			t.Errorf("got a further pass, or %d that changed rows, while all tombstones are needed", passes.Load())
		}
		storetest.Write(t, s, chain.ads[0], storetest.Content, storetest.MH(0))
		rest()
		if left, err := engine.HasPrefix(s.Rows, []byte{rows.PrefixDead}); left || err != nil || passes.Load() != 1 {
			t.Errorf("got rows left = %v after %d passes (%v), want none after one", left, passes.Load(), err)
		}
		chain.checkLookups(t, s)
	})
}

// TestFullStoreGivesSpaceBack removes a tenth of the content of a store that its quota has frozen.
func TestFullStoreGivesSpaceBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := openUnattended(t, vfs.NewMem())
		const contexts, each = 400, 100
		c := storetest.NewChain("pub", "prov")
		for n := range uint64(contexts) {
			storetest.Write(t, s, c.Next(string(storetest.MH(n)), "m"), storetest.Content, storetest.MHs(n*each, each)...)
		}
		storetest.Must(t, s.EmptyLog(t.Context()), records.On(s).Compact(t.Context()))
		s.Quota.SetLimits(store.QuotaLimits{Content: 1 << 30, Chains: 1 << 30, Total: 1 << 30})
		full, _ := s.Quota.Usage()
		s.Quota.SetLimits(store.QuotaLimits{Content: full, Chains: full * 41 / 40, Total: full * 21 / 20})
		storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
		for n := range uint64(contexts / 10) {
			storetest.Write(t, s, c.Next(string(storetest.MH(n)), ""), storetest.Removal)
		}
		rest()
		if usage, _ := s.Quota.Usage(); float64(usage) > 0.93*float64(full) {
			t.Errorf("got a usage of %d bytes, want about 90 %% of %d", usage, full)
		}
		const blockBytes = 8 << 10 // the estimate includes one block for the rows of a backlog, even if there are none
		if got := s.Quota.LedgerBytes(); got < 20*contexts || got > 50*contexts+blockBytes {
			t.Errorf("got a ledger of %d bytes, want about 28 for each of %d ads", got, contexts+contexts/10)
		}
	})
}

// TestLedgerOfAQuotaIncludesABacklog checks that the rows of an unfinished backlog count as ledger, so that health names the cause if they
// fill a quota.
func TestLedgerOfAQuotaIncludesABacklog(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	newAgedChain(removedContexts).applyBackward(t, s)
	storetest.Must(t, s.EmptyLog(t.Context()))
	s.Quota.SetLimits(store.QuotaLimits{Content: 1, Chains: 1, Total: 1 << 30})
	storetest.Must(t, s.Quota.Refresh(t.Context()))
	if got, all := s.Quota.LedgerBytes(), s.RowsBytes(); got < all/2 {
		t.Errorf("got a ledger of %d bytes, want most of the %d bytes of rows", got, all)
	}
}

// TestRefrozenStoreForgetsRemovals freezes a store again before it has fetched the ads that it had skipped, as happens for ever if the live
// content exceeds the quota. The store must not accumulate tombstones, and a walk from before the freeze must not restore removed content.
func TestRefrozenStoreForgetsRemovals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := openUnattended(t, vfs.NewMem())
		c := storetest.NewChain("pub", "prov")
		storetest.Write(t, s, c.Next("kept", "m"), storetest.Content, storetest.MH(0))
		storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
		queued, late := c.Next("queued", "m"), c.Next("late", "m")
		storetest.Write(t, s, queued, storetest.Skipped)
		storetest.Write(t, s, late, storetest.Skipped)
		storetest.Must(t, roles.On(s).Unfreeze())
		request, _, err := chains.On(s).Revisit("pub")
		queue := func(ad records.Ad) error {
			ads := []store.QueuedAd{{Ad: ad.Ad, Prev: ad.Prev, Pos: uint64(ad.Pos)}}
			return chains.ReprocessingOn(s).Queue("pub", request.Number, ads, true)
		}
		storetest.Must(t, err, queue(queued), roles.On(s).FreezeFor(storetest.Time, ""))

		storetest.Write(t, s, c.Next("queued", ""), storetest.Removal)
		storetest.Write(t, s, c.Next("late", ""), storetest.Removal)
		for n := range uint64(200) {
			storetest.Write(t, s, c.Next(string(storetest.MH(n)), ""), storetest.Removal)
		}
		rest()
		if removed, err := storetest.RemovedAt(s, "pub", "prov", queued.ContextID, queued.Pos); !removed || err != nil {
			t.Errorf("got removed = %v (%v) for an ad that is still queued, want true", removed, err)
		}
		storetest.Write(t, s, queued, records.Effect{Verdict: rows.Superseded})
		rest()
		if left, err := engine.HasPrefix(s.Rows, []byte{rows.PrefixDead}); left || err != nil {
			t.Errorf("got tombstones left = %v (%v), want none", left, err)
		}

		storetest.Must(t, roles.On(s).Unfreeze(), queue(late))
		if ads, err := chains.On(s).AgainBacklog("pub", 0, 10); len(ads) != 0 || err != nil {
			t.Errorf("got the queue %v (%v) from a walk that has missed the removal, want an empty one", ads, err)
		}
	})
}

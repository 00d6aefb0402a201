package records_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// These tests run in virtual time, and leave all reclaiming to the store's background task.

const (
	liveContexts    = 600
	removedContexts = 1800
)

func openUnattended(t *testing.T, fs vfs.FS) *open.Layers {
	t.Helper()
	cfg := storetest.Config(fs)
	cfg.SyncEvery = time.Second
	return storetest.OpenWith(t, cfg)
}

// rest lets the background tasks finish.
func rest() {
	time.Sleep(30 * time.Second)
	synctest.Wait()
}

// agedChain is a chain of contexts with one multihash each. All but the last liveContexts are removed again.
type agedChain struct {
	ads      []storetest.Ad
	contexts []uint64 // the number of each ad's context and multihash
}

func newAgedChain(removed uint64) agedChain {
	var aged agedChain
	c := storetest.NewChain("12D3KooWpublisherpublisherpublisher38b", "12D3KooWproviderproviderproviderpro38b")
	add := func(n uint64, e storetest.Effect) {
		aged.ads = append(aged.ads, c.Next(string(storetest.MH(n)), "m").With(e))
		aged.contexts = append(aged.contexts, n)
	}
	for n := range removed + liveContexts {
		add(n, storetest.Content)
		if n >= liveContexts {
			add(n-liveContexts, storetest.Removal)
		}
	}
	return aged
}

// apply applies ad i.
func (c agedChain) apply(t *testing.T, s *open.Layers, i int) {
	t.Helper()
	storetest.Write(t, s, c.ads[i], storetest.Effect{Kind: c.ads[i].Kind}, storetest.MH(c.contexts[i]))
}

// readBacklog records the whole chain and then stores its live additions, as a new index does.
func (c agedChain) readBacklog(t *testing.T, s *open.Layers) {
	t.Helper()
	storetest.Must(t, storetest.Record(s, c.ads...))
	c.applyInOrder(t, s)
}

func (c agedChain) applyInOrder(t *testing.T, s *open.Layers) {
	t.Helper()
	for i := range c.ads {
		c.apply(t, s, i)
	}
}

func (c agedChain) checkLookups(t *testing.T, s *open.Layers) {
	t.Helper()
	for n := range uint64(removedContexts + liveContexts) {
		if found, want := len(storetest.Found(t, s.State, storetest.MH(n))) == 1, n >= removedContexts; found != want {
			t.Fatalf("context %d: got found = %v, want %v", n, found, want)
		}
	}
	storetest.Must(t, storetest.Sound(s.State))
}

// contentBytes returns the size of a store's records, postings and write-ahead log.
func contentBytes(t *testing.T, s *open.Layers) int64 {
	t.Helper()
	stats, err := records.On(s.State).Stats()
	storetest.Must(t, err)
	return stats.RecordsBytes + s.Index.LiveBytes() + stats.LogBytes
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
		s := openUnattended(t, vfs.NewMem())
		newAgedChain(0).applyInOrder(t, s)
		storetest.Must(t, s.EmptyLog(t.Context()))
		fresh = contentBytes(t, s)
	})
	chain := newAgedChain(removedContexts)
	restart := func(t *testing.T, s *open.Layers, fs vfs.FS) *open.Layers {
		storetest.Must(t, s.Close())
		return openUnattended(t, fs)
	}
	for name, history := range map[string]func(*testing.T, *open.Layers, *tightFS) *open.Layers{
		"contexts come and go": func(t *testing.T, s *open.Layers, _ *tightFS) *open.Layers {
			for i := range chain.ads {
				chain.apply(t, s, i)
				if i%500 == 0 {
					storetest.Must(t, s.EmptyLog(t.Context()))
				}
			}
			return s
		},
		"a new index restarts before its first pass": func(t *testing.T, s *open.Layers, fs *tightFS) *open.Layers {
			chain.readBacklog(t, s)
			return restart(t, s, fs)
		},
		"the store restarts before it can compact": func(t *testing.T, s *open.Layers, fs *tightFS) *open.Layers {
			chain.applyInOrder(t, s)
			storetest.Must(t, s.EmptyLog(t.Context()))
			fs.full.Store(true)
			rest()
			onFullDisk := contentBytes(t, s)
			fs.full.Store(false)
			s = restart(t, s, fs)
			rest()
			if size := contentBytes(t, s); size >= onFullDisk {
				t.Errorf("got %d bytes on a full disk and %d afterwards, want a compaction only afterwards", onFullDisk, size)
			}
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := &tightFS{FS: vfs.NewMem()}
				s := openUnattended(t, fs)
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

// TestFullStoreGivesSpaceBack removes a tenth of the content of a store that its quota has frozen.
func TestFullStoreGivesSpaceBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openUnattended(t, vfs.NewMem())
		const contexts, each = 400, 100
		c := storetest.NewChain("pub", "prov")
		for n := range uint64(contexts) {
			storetest.Write(t, s, c.Next(string(storetest.MH(n)), "m"), storetest.Content, storetest.MHs(n*each, each)...)
		}
		storetest.Must(t, s.EmptyLog(t.Context()), records.On(s.State).Compact(t.Context()))
		s.Quota.SetLimits(store.QuotaLimits{Content: 1 << 30, Chains: 1 << 30, Total: 1 << 30})
		full, _ := s.Quota.Usage()
		s.Quota.SetLimits(store.QuotaLimits{Content: full, Chains: full * 41 / 40, Total: full * 21 / 20})
		storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
		for n := range uint64(contexts / 10) {
			storetest.Write(t, s, c.Next(string(storetest.MH(n)), ""), storetest.Removal)
		}
		rest()
		if usage, _ := s.Quota.Usage(); float64(usage) > 0.93*float64(full) {
			t.Errorf("got a usage of %d bytes, want about 90 %% of %d", usage, full)
		}
		const blockBytes = 8 << 10 // the estimate includes one block for each kind of row, even if there are none
		if got := s.Quota.LedgerBytes(); got < 50*contexts || got > 150*contexts+int64(len(rows.LedgerPrefixes))*blockBytes {
			t.Errorf("got a ledger of %d bytes, want about 100 for each of %d ads", got, contexts+contexts/10)
		}
	})
}

// TestLedgerOfAQuotaIncludesABacklog checks that the rows of an unfinished backlog count as ledger, so that health names the cause if they
// fill a quota.
func TestLedgerOfAQuotaIncludesABacklog(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, storetest.Record(s, newAgedChain(removedContexts).ads...))
	storetest.Must(t, s.EmptyLog(t.Context()))
	s.Quota.SetLimits(store.QuotaLimits{Content: 1, Chains: 1, Total: 1 << 30})
	storetest.Must(t, s.Quota.Refresh(t.Context()))
	if got, all := s.Quota.LedgerBytes(), s.RowsBytes(); got < all/2 {
		t.Errorf("got a ledger of %d bytes, want most of the %d bytes of rows", got, all)
	}
}

package ingest

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// reindexed is a test node whose index is damaged. For each ad of the chain c, it has lost some postings (index entries for multihashes).
type reindexed struct {
	*testNode
	c            *testChain
	fs           *vfs.MemFS
	ads, entries []cid.Cid // CIDs of the ads and their entries; element i belongs to the context ID "i"
}

// reindexedMhs is the number of multihashes per ad. It is enough for an index of several blocks.
const reindexedMhs = 400

func losePostings(t *testing.T) *reindexed {
	t.Helper()
	r := &reindexed{c: newTestChain(t), fs: vfs.NewMem()}
	for k := range 30 {
		entries := r.c.entries(testMultihashes(t, fmt.Sprint(k), reindexedMhs), reindexedMhs)
		ad := r.c.ad(schema.Advertisement{ContextID: fmt.Append(nil, k), Metadata: bitswap, Entries: entries})
		r.ads, r.entries = append(r.ads, ad), append(r.entries, entries)
	}
	r.testNode = openNode(t, r.fs, r.c)
	r.know(r.c)
	r.open(r.c)
	r.sync(r.c)
	r.lose()
	return r
}

// lose damages the index while the node is stopped, then restarts the node and repairs the store.
func (r *reindexed) lose() {
	r.t.Helper()
	t := r.t
	if err := r.store.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.testNode.close()
	damageIndex(t, r.fs, "data/postings/buckets")
	r.testNode = openNode(t, r.fs, r.c)
	if _, err := r.store.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	if lost := r.store.Condition().LostShare; lost == 0 {
		t.Fatal("nothing is lost")
	}
}

// damageIndex overwrites postings in the middle of the largest table.
func damageIndex(t testing.TB, fs vfs.FS, dir string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	largest, size := "", int64(0)
	for _, name := range names {
		if st, err := fs.Stat(filepath.Join(dir, name)); err == nil && strings.HasSuffix(name, ".sst") && st.Size() > size {
			largest, size = filepath.Join(dir, name), st.Size()
		}
	}
	f, err := fs.OpenReadWrite(largest, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(make([]byte, 64), size/2)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// reindex starts a resync, and returns when the node has requested the entries of r.ads[at]. That request blocks until letGo is
// called.
func (r *reindexed) reindex(at int) (letGo func()) {
	r.t.Helper()
	reached, gate := make(chan struct{}, 1000), make(chan struct{})
	r.c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == r.entries[at] {
			reached <- struct{}{}
			<-gate
		}
		return nil
	})
	if err := r.i.Sync(r.c.id(), SyncOptions{Resync: true}); err != nil {
		r.t.Fatal(err)
	}
	<-reached
	return func() { r.c.setFault(nil); close(gate) }
}

func (r *reindexed) reapplying() int {
	r.t.Helper()
	left, err := r.store.ReapplyingOf()
	if err != nil {
		r.t.Fatal(err)
	}
	return len(left)
}

// mustComeBack triggers a sync, as the indexer does when it accepts content again, and checks that all content is restored.
func (r *reindexed) mustComeBack() {
	r.t.Helper()
	r.notify(r.c, cid.Undef)
	r.until("all is applied again", func() bool { return r.reapplying() == 0 })
	for k := range r.ads {
		r.wantFound(testMultihashes(r.t, fmt.Sprint(k), reindexedMhs), fmt.Sprint(k))
		if st := r.verdict(r.ads[k]); st.Verdict != store.Applied {
			r.t.Errorf("ad %d is %v", k, st.Verdict)
		}
	}
}

// TestReindexIsIncompleteWhileContentIsSkipped freezes the indexer or closes the publisher during a reindex. The skipped ads must be
// applied once the indexer accepts content again.
func TestReindexIsIncompleteWhileContentIsSkipped(t *testing.T) {
	for name, kill := range map[string]bool{"": false, " and killed": true} {
		if testing.Short() && !kill {
			continue
		}
		t.Run("frozen"+name, func(t *testing.T) {
			r := losePostings(t)
			letGo := r.reindex(15)
			if err := r.store.Freeze(timeNow()); err != nil {
				t.Fatal(err)
			}
			r.pause(letGo, kill)
			if err := r.store.Unfreeze(); err != nil {
				t.Fatal(err)
			}
			r.mustComeBack()
		})
		t.Run("closed"+name, func(t *testing.T) {
			r := losePostings(t)
			letGo := r.reindex(15)
			r.closeRole(r.c)
			r.pause(letGo, kill)
			r.open(r.c)
			r.mustComeBack()
		})
	}
}

// pause lets the reindex run until it is idle, with a restart if kill is true. It checks that the reindex is still unfinished.
func (r *reindexed) pause(letGo func(), kill bool) {
	r.t.Helper()
	letGo()
	if kill {
		r.testNode.close()
		r.testNode = openNode(r.t, r.fs, r.c)
		r.notify(r.c, cid.Undef)
	}
	r.idle()
	if n := r.reapplying(); n != 1 {
		r.t.Errorf("%d publishers are yet to be applied again, want the one that was passed over", n)
	}
}

// TestResyncKeepsContentItCannotReapply checks that a resync loses no content if a freeze skips its ads, or if the publisher no longer
// serves its old entries.
func TestResyncKeepsContentItCannotReapply(t *testing.T) {
	c := newTestChain(t)
	r := &reindexed{c: c}
	for k := range 10 {
		_, entries := c.content(fmt.Sprint(k), 10)
		r.entries = append(r.entries, entries)
	}
	r.testNode = openNode(t, vfs.NewMem(), c)
	r.know(c)
	r.sync(c)
	mustFind := func() {
		t.Helper()
		for k := range r.entries {
			r.wantFound(testMultihashes(t, fmt.Sprint(k), 10), fmt.Sprint(k))
		}
	}
	letGo := r.reindex(5)
	if err := r.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	letGo()
	r.idle()
	mustFind()
	r.i.cfg.GiveUpAfter = 1
	r.trim(r.entries[3])
	if err := r.store.Unfreeze(); err != nil {
		t.Fatal(err)
	}
	r.notify(c, cid.Undef)
	r.idle()
	mustFind()
	if ids, err := r.store.Revisits(); err != nil || len(ids) > 0 || r.reapplying() > 0 {
		t.Errorf("still to be applied again: %v, %v", ids, err)
	}
}

// trim makes the publisher return "not found" for a block.
func (r *reindexed) trim(block cid.Cid) {
	r.c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == block {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
}

// TestReindexOfTrimmedChainIsIncomplete checks that a reindex with missing ads or entries stays incomplete until the operator
// declares the index complete.
func TestReindexOfTrimmedChainIsIncomplete(t *testing.T) {
	for name, block := range map[string]func(*reindexed) cid.Cid{
		"an ad":   func(r *reindexed) cid.Cid { return r.ads[10] },
		"entries": func(r *reindexed) cid.Cid { return r.entries[10] },
	} {
		t.Run(name, func(t *testing.T) {
			r := losePostings(t)
			r.i.cfg.GiveUpAfter = 1
			r.trim(block(r))
			for range 2 { // the reindex must still be incomplete after a second resync
				if err := r.i.Sync(r.c.id(), SyncOptions{Resync: true}); err != nil {
					t.Fatal(err)
				}
				r.idle()
				if left, err := r.store.ReapplyingOf(); err != nil || len(left) != 1 || !left[r.c.id()] {
					t.Errorf("to be applied again: %v, %v; want the publisher, and that it does not serve all", left, err)
				}
				if got := r.i.Syncing(); len(got) > 0 {
					t.Errorf("%v are being synced", got)
				}
			}
			r.wantFound(testMultihashes(t, "20", reindexedMhs), "20")
			if err := r.store.MarkWhole(); err != nil || r.reapplying() != 0 {
				t.Errorf("%d are to be applied again of a whole index, %v", r.reapplying(), err)
			}
		})
	}
}

// TestReindexRestoresContentFromBeforeAHandoff covers an indexer that has handed a publisher off, and has later taken it over again. A
// reindex must not end at the takeover.
func TestReindexRestoresContentFromBeforeAHandoff(t *testing.T) {
	c := newTestChain(t)
	r := &reindexed{c: c, fs: vfs.NewMem()}
	put := func(n int) {
		for range n {
			k := len(r.ads)
			entries := c.entries(testMultihashes(t, fmt.Sprint(k), reindexedMhs), reindexedMhs)
			r.ads = append(r.ads, c.ad(schema.Advertisement{ContextID: fmt.Append(nil, k), Metadata: bitswap, Entries: entries}))
		}
	}
	r.testNode = openNode(t, r.fs, c)
	r.know(c)
	r.open(c)
	put(20)
	r.sync(c)
	r.closeRole(c)
	put(10)
	r.takeOver(c, r.ads[25])
	r.sync(c)
	r.lose()
	if err := r.i.Sync(c.id(), SyncOptions{Resync: true}); err != nil {
		t.Fatal(err)
	}
	r.idle()
	r.mustComeBack()
}

// TestReindexRewritesPartlyLostAd checks that an ad that was in progress when postings were lost is written again from its first
// chunk.
func TestReindexRewritesPartlyLostAd(t *testing.T) {
	r := losePostings(t)
	mhs := testMultihashes(t, "long", 8000)
	last := r.c.entries(mhs[:100], 100)
	r.c.ad(schema.Advertisement{ContextID: []byte("long"), Metadata: bitswap, Entries: r.c.entries(mhs, 100)})
	r.trim(last)
	r.notify(r.c, r.c.head)
	r.until("the end of its entries is not served", func() bool { return r.c.timesAsked(last) > 1 })
	r.lose()
	r.c.setFault(nil)
	if err := r.i.Sync(r.c.id(), SyncOptions{Resync: true}); err != nil {
		t.Fatal(err)
	}
	r.idle()
	r.mustComeBack()
	r.wantFound(mhs, "long")
}

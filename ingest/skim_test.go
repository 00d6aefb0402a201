package ingest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

func TestFullStoreAppliesRemovalsAndUpdatesWithoutRecordingAds(t *testing.T) {
	c := newTestChain(t)
	removed, updated := testMultihashes(t, "removed", 1), testMultihashes(t, "updated", 1)
	replaced, replacement := testMultihashes(t, "replaced", 1), testMultihashes(t, "replacement", 1)
	c.put("removed", removed)
	c.put("updated", updated)
	c.put("replaced", replaced)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.sync(c)
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	n.i.diskQuota.SetLimits(store.QuotaLimits{Total: 1 << 30})

	var newest []byte
	wantNewest := func() {
		t.Helper()
		if got := n.found(updated[0]); len(got) != 1 || !bytes.Equal(got[0].Metadata, newest) {
			t.Errorf("got %v, want the metadata %q", got, newest)
		}
	}
	// The first head becomes a stored cursor, and the second is kept only in memory.
	for _, contextID := range []string{"removed", "replaced"} {
		c.remove(contextID)
		for _, version := range []string{"older", "newer"} {
			newest = []byte(version + contextID)
			c.ad(schema.Advertisement{ContextID: []byte("updated"), Metadata: newest})
		}
		if contextID == "replaced" {
			c.put("replaced", replacement)
		}
		n.notify(c, c.head)
		n.until("the removal is applied", func() bool { return len(n.found(testMultihashes(t, contextID, 1)[0])) == 0 })
		wantNewest()
	}
	if p := n.store.ProgressSummary(c.id()); p.Pending+p.AppliedCount > 0 || len(p.Scans) != 1 {
		t.Errorf("got progress %+v, want only one cursor", p)
	}

	if err := n.store.Unfreeze(); err != nil {
		t.Fatal(err)
	}
	n.i.diskQuota.SetLimits(store.QuotaLimits{Content: 1 << 30, Chains: 1 << 30, Total: 1 << 30})
	n.until("the chain is read without another announce", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
	n.wantGone(removed)
	n.wantGone(replaced)
	n.wantFound(replacement, "replaced")
	wantNewest()
}

func TestSkimResumesAtAGapAfterARestart(t *testing.T) {
	c, fs := newTestChain(t), vfs.NewMem()
	removed, updated := testMultihashes(t, "removed", 1), testMultihashes(t, "updated", 1)
	c.put("removed", removed)
	c.put("updated", updated)
	n := openNode(t, fs, c)
	n.know(c)
	n.sync(c)
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	n.i.diskQuota.SetLimits(store.QuotaLimits{Total: 1 << 30})
	cursor := c.put("cursor", testMultihashes(t, "cursor", 1))
	n.notify(c, cursor)
	n.until("the first head is skimmed", func() bool { return n.i.skimmed().Has(cursor) })

	c.remove("removed")
	gap := c.ad(schema.Advertisement{ContextID: []byte("updated"), Metadata: []byte("older")})
	afterGap := c.ad(schema.Advertisement{ContextID: []byte("updated"), Metadata: []byte("newer")})
	c.withhold(gap)
	n.notify(c, afterGap)
	n.until("the skim has reached the gap", func() bool {
		saved, _ := n.i.skimmed().Checkpoint(c.id())
		return len(saved.Unfinished) == 1 && saved.Unfinished[0].Next == gap
	})
	n.close()

	c.setFault(nil)
	askedBefore := c.timesAsked(afterGap)
	n = openNode(t, fs, c)
	n.i.diskQuota.SetLimits(store.QuotaLimits{Total: 1 << 30})
	n.notify(c, afterGap)
	n.until("the removal behind the gap is applied", func() bool { return len(n.found(removed[0])) == 0 })
	if got := n.found(updated[0]); len(got) != 1 || string(got[0].Metadata) != "newer" {
		t.Errorf("got %v, want the newer metadata", got)
	}
	if got := c.timesAsked(afterGap) - askedBefore; got > 0 {
		t.Errorf("the ad after the gap was fetched %d more times, want 0", got)
	}
}

// A store that compacts itself near its quota can be full without being frozen, and accepts the pending content afterwards.
func TestSkimmedRemovalSupersedesPendingContent(t *testing.T) {
	c := newTestChain(t)
	c.content("first", 1)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.sync(c)
	removed := testMultihashes(t, "removed", 1)
	pending, entries := c.content("removed", 1)
	c.withhold(entries)
	n.notify(c, pending)
	n.until("the entries are requested", func() bool { return c.timesAsked(entries) > 0 })
	n.i.Forget(c.id())
	upload, err := n.store.Reader.Begin(c.id(), pending)
	succeed(t, err)
	defer upload.Close()
	succeed(t, upload.Put(removed))

	n.i.diskQuota.SetLimits(store.QuotaLimits{Content: 1 << 30, Total: 1 << 30})
	removal := c.remove("removed")
	n.notify(c, removal)
	n.until("the removal is skimmed", func() bool { return n.i.skimmed().Has(removal) })
	if err := upload.Commit(); !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrNotWanted) {
		succeed(t, err)
	}
	n.wantGone(removed)
}

// hasSkimmed reports whether the node has skimmed the chain's head and all older ads.
func (n *testNode) hasSkimmed(c *testChain) bool {
	saved, ok := n.i.skimmed().Checkpoint(c.id())
	isUnread := func(s store.Scan) bool { return s.Next == c.head }
	isFirstHead := slices.ContainsFunc(n.store.ProgressSummary(c.id()).Scans, isUnread) // it is stored as an unfinished walk instead
	return ok && (saved.Head == c.head || isFirstHead) && len(saved.Unfinished) == 0
}

// fullHolder returns a holder with a full quota, which has stored the three returned ads.
func fullHolder(t *testing.T, c *testChain, limits store.QuotaLimits) (n *testNode, ads []cid.Cid) {
	for _, contextID := range []string{"first", "second", "third"} {
		ads = append(ads, c.put(contextID, testMultihashes(t, contextID, 1)))
	}
	n = openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.open(c)
	n.sync(c)
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	n.closeRole(c)
	n.i.diskQuota.SetLimits(limits)
	return n, ads
}

func TestFullHolderFollowsAFork(t *testing.T) {
	for name, tc := range map[string]struct {
		skimsOldBranch, isNewChain bool
		newAds                     int
	}{
		"one ad":                   {newAds: 1},
		"several ads":              {newAds: 5},
		"one ad after a skim":      {newAds: 1, skimsOldBranch: true},
		"several ads after a skim": {newAds: 5, skimsOldBranch: true},
		"new chain":                {newAds: 5, skimsOldBranch: true, isNewChain: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestChain(t)
			n, ads := fullHolder(t, c, store.QuotaLimits{Total: 1 << 30})
			if tc.skimsOldBranch {
				n.notify(c, c.put("unrecorded", testMultihashes(t, "unrecorded", 1)))
				n.until("the old branch is skimmed", func() bool { return n.i.skimmed().Has(c.head) })
			}
			c.head = ads[0]
			if tc.isNewChain {
				c.head = cid.Undef
			}
			var newest []byte
			for i := range tc.newAds {
				newest = fmt.Append(nil, "version ", i)
				c.ad(schema.Advertisement{ContextID: []byte("first"), Metadata: newest})
			}
			n.notify(c, c.head)
			n.until("the new branch is skimmed", func() bool { return n.hasSkimmed(c) })
			if p := n.store.ProgressSummary(c.id()); p.Mark.Ad != ads[2] || p.Pending+p.AppliedCount > 0 {
				t.Errorf("got progress %+v, want no ad of the branch to be recorded", p)
			}
			if got := n.found(testMultihashes(t, "first", 1)[0]); len(got) != 1 || !bytes.Equal(got[0].Metadata, newest) {
				t.Errorf("got %v, want the metadata %q", got, newest)
			}
			n.wantFound(testMultihashes(t, "third", 1), "third")

			n.i.diskQuota.SetLimits(store.QuotaLimits{Content: 1 << 30, Chains: 1 << 30, Total: 1 << 30})
			n.until("the branch is recorded when there is room", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
		})
	}
}

func TestForkDoesNotUseTheRoomForRemovals(t *testing.T) {
	c := newTestChain(t)
	n, ads := fullHolder(t, c, store.QuotaLimits{})
	c.head = ads[0]
	n.notify(c, c.remove("first"))
	n.until("the branch is skimmed", func() bool { return n.hasSkimmed(c) })
	n.wantGone(testMultihashes(t, "first", 1))
	if p := n.store.ProgressSummary(c.id()); p.Mark.Ad != ads[2] || p.Pending+p.AppliedCount > 0 {
		t.Errorf("got progress %+v, want no ad of the branch to be recorded", p)
	}
}

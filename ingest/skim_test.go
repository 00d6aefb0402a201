package ingest

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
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
	if p := n.store.Progress(c.id()); p.Pending+p.AppliedCount > 0 || len(p.Scans) != 1 {
		t.Errorf("got progress %+v, want only one cursor", p)
	}

	if err := n.store.Unfreeze(); err != nil {
		t.Fatal(err)
	}
	n.i.diskQuota.SetLimits(store.QuotaLimits{Content: 1 << 30, Chains: 1 << 30, Total: 1 << 30})
	n.until("the chain is read without another announce", func() bool { return n.store.Progress(c.id()).Mark.Ad == c.head })
	n.wantGone(removed)
	n.wantGone(replaced)
	n.wantFound(replacement, "replaced")
	wantNewest()
}

// A holder has filled a range that ends at a ledger key, as those of a divided copy do. It takes over at an older ad, and is then full.
func TestSkimmedRemovalKeepsTheNewerContentOfASpan(t *testing.T) {
	rangesOnly(t, "a log has no ranges")
	c := newTestChain(t)
	reused, removed := testMultihashes(t, "reused", 1), testMultihashes(t, "removed", 1)
	first := c.put("first", testMultihashes(t, "first", 1))
	removal := c.remove("reused")
	c.put("reused", reused)
	top := c.put("removed", removed)
	c.put("last", testMultihashes(t, "last", 1))

	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	bulk := n.store.Bulk
	if err := bulk.Hold(c.id(), store.ReadPoint{Ad: c.head, Height: 5}, nil, timeNow()); err != nil {
		t.Fatal(err)
	}
	request := store.FillRequest{Top: store.AdOfKey(bulk.LedgerKey(top)), Stops: []cid.Cid{removal}, Height: 4}
	if err := errors.Join(bulk.RequestFill(c.id(), request), bulk.FillByCopy(c.id(), request.Top, false)); err != nil {
		t.Fatal(err)
	}
	n.sync(c)
	n.wantFound(reused, "reused")

	o := store.Takeover{Publisher: c.id(), From: "source", Mark: store.AdRef{Ad: first, Pos: positionStride}, Height: 1}
	if err := n.store.TakeOver([]store.Takeover{o})[0]; err != nil {
		t.Fatal(err)
	}
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	n.i.diskQuota.SetLimits(store.QuotaLimits{Total: 1 << 30})
	n.notify(c, c.remove("removed"))
	n.until("the older removal is skimmed", func() bool { return n.i.skimmed().Has(removal) })
	n.wantGone(removed)
	n.wantFound(reused, "reused")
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
	rangesOnly(t, "it writes to the store without a walk")
	c := newTestChain(t)
	removed := testMultihashes(t, "removed", 1)
	pending := store.AdRef{Prev: c.put("first", testMultihashes(t, "first", 1))}
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.sync(c)
	pending.Ad, pending.Pos = c.put("removed", removed), n.store.Progress(c.id()).Mark.Pos+1
	removal := c.remove("removed")
	w, err := n.store.Begin(store.Ad{
		AdRef: pending, Publisher: c.id(), Provider: c.id(), ContextID: []byte("removed"), Metadata: []byte("m"),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Abort()
	if err := w.Put(removed); err != nil {
		t.Fatal(err)
	}

	n.i.diskQuota.SetLimits(store.QuotaLimits{Content: 1 << 30, Total: 1 << 30})
	n.notify(c, removal)
	n.until("the removal is skimmed", func() bool { return n.i.skimmed().Has(removal) })
	_, err = w.Commit(store.Effect{Kind: store.EffectContent, Verdict: store.Applied})
	if err != nil && !errors.Is(err, store.ErrConflict) {
		t.Fatal(err)
	}
	n.wantGone(removed)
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

func TestFullHolderReportsAnAbandonedBranch(t *testing.T) {
	rangesOnly(t, "a log has no ranges")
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
			abandoned := store.Range{From: ads[0], To: ads[2]}
			if tc.isNewChain {
				abandoned.From = cid.Undef
			}
			c.head = abandoned.From
			var first cid.Cid
			var newest []byte
			for i := range tc.newAds {
				newest = fmt.Append(nil, "version ", i)
				if ad := c.ad(schema.Advertisement{ContextID: []byte("first"), Metadata: newest}); i == 0 {
					first = ad
				}
			}
			n.notify(c, c.head)
			n.until("the range is reported as abandoned", func() bool {
				role, _, err := n.store.RoleState(c.id())
				return err == nil && slices.Contains(slices.Collect(maps.Values(role.Layout.Abandoned)), abandoned)
			})
			n.until("the other ads are skimmed", func() bool { return n.i.skimmed().Progress(c.id()).Ads == uint64(tc.newAds-1) })
			if p := n.store.Progress(c.id()); p.Mark.Ad != first || p.Pending+p.AppliedCount > 0 {
				t.Errorf("got progress %+v, want only the first ad of the branch to be recorded", p)
			}
			if got := n.found(testMultihashes(t, "first", 1)[0]); len(got) != 1 || !bytes.Equal(got[0].Metadata, newest) {
				t.Errorf("got %v, want the metadata %q", got, newest)
			}
			n.wantFound(testMultihashes(t, "third", 1), "third")

			n.i.diskQuota.SetLimits(store.QuotaLimits{Content: 1 << 30, Chains: 1 << 30, Total: 1 << 30})
			n.until("the rest is recorded when there is room", func() bool { return n.store.Progress(c.id()).Mark.Ad == c.head })
		})
	}
}

func TestForkDoesNotUseTheRoomForRemovals(t *testing.T) {
	c := newTestChain(t)
	n, ads := fullHolder(t, c, store.QuotaLimits{})
	c.head = ads[0]
	n.notify(c, c.remove("first"))
	n.until("the branch is skimmed", func() bool { return n.i.skimmed().Progress(c.id()).Complete })
	n.wantGone(testMultihashes(t, "first", 1))
	if p := n.store.Progress(c.id()); p.Mark.Ad != ads[2] || p.Pending+p.AppliedCount > 0 {
		t.Errorf("got progress %+v, want no ad of the branch to be recorded", p)
	}
}

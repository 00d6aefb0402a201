package ingest

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/storeapi"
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
	n.i.diskQuota.SetLimits(storeapi.QuotaLimits{Total: 1 << 30})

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
	n.i.diskQuota.SetLimits(storeapi.QuotaLimits{Content: 1 << 30, Chains: 1 << 30, Total: 1 << 30})
	n.until("the chain is read without another announce", func() bool { return n.store.Progress(c.id()).Mark.Ad == c.head })
	n.wantGone(removed)
	n.wantGone(replaced)
	n.wantFound(replacement, "replaced")
	wantNewest()
}

package ingest

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

func (n *testNode) open(c *testChain) {
	n.t.Helper()
	if err := n.store.Open([]peer.ID{c.id()}, timeNow())[0]; err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) closeRole(c *testChain) {
	n.t.Helper()
	succeed(n.t, n.store.CloseRoles([]peer.ID{c.id()}, timeNow()))
}

// takeOver makes the node the owner of a publisher that another indexer has handed off at the given ad.
func (n *testNode) takeOver(c *testChain, at cid.Cid) {
	n.t.Helper()
	succeed(n.t, n.store.TakeOver(store.Takeover{Publisher: c.id(), From: "source", Mark: at}))
}

// TestHolderSkipsNewContentOfThatPublisherOnly covers a holder, an indexer that keeps a publisher's content but no longer owns the
// publisher. It must apply that publisher's removals but no new content, and other publishers must not be affected. When the indexer
// becomes the owner again, it fetches what it skipped.
func TestHolderSkipsNewContentOfThatPublisherOnly(t *testing.T) {
	c, other := newTestChain(t), newTestChain(t)
	n := openNode(t, vfs.NewMem(), c, other)
	n.know(c)
	n.open(c)
	c.put("a", testMultihashes(t, "a", 10))
	at := c.put("b", testMultihashes(t, "b", 10))
	n.sync(c)
	n.closeRole(c)
	if got, _ := n.store.Assignment(c.id()); got.Stop != at {
		t.Errorf("closed at %v, want the second ad", got.Stop)
	}
	entries := c.entries(testMultihashes(t, "new", 10), 1)
	skipped := c.ad(schema.Advertisement{ContextID: []byte("new"), Metadata: bitswap, Entries: entries})
	c.ad(schema.Advertisement{ContextID: []byte("a"), IsRm: true})
	other.put("x", testMultihashes(t, "x", 10))
	n.sync(c)
	n.sync(other)
	n.wantGone(testMultihashes(t, "a", 10))
	n.wantFound(testMultihashes(t, "x", 10), "x")
	if st := n.verdict(skipped); st.Verdict != store.SkippedFrozen || c.timesAsked(entries) != 0 {
		t.Errorf("new ad is %v, its entries were asked for %d times", st.Verdict, c.timesAsked(entries))
	}
	n.open(c)
	n.sync(c)
	n.wantFound(testMultihashes(t, "new", 10), "new")
	n.wantGone(testMultihashes(t, "a", 10))
	if ids, err := n.store.Revisits(); err != nil || len(ids) > 0 {
		t.Errorf("to be looked at still: %v, %v", ids, err)
	}
}

// TestTakeoverFetchesEverythingAfterCheckpoint checks that an indexer that takes over a publisher fetches only the ads after the previous
// owner's checkpoint, and fetches all of them.
func TestTakeoverFetchesEverythingAfterCheckpoint(t *testing.T) {
	c, ads := longChain(t, 6)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.takeOver(c, ads[2])
	n.sync(c)
	for k, ad := range ads {
		mhs := testMultihashes(t, fmt.Sprint(k), 10)
		if k > 2 {
			n.wantFound(mhs, fmt.Sprint(k))
			continue
		}
		n.wantGone(mhs)
		if c.timesAsked(ad) > 0 {
			t.Errorf("ad %d at or below the mark was asked for", k)
		}
	}
	if err := n.store.Sync(); err != nil {
		t.Fatal(err)
	}
	st, _, err := n.store.RoleState(c.id())
	if err != nil || st.Ad != ads[5] {
		t.Errorf("got the checkpoint %v (error %v), want the head", st.Ad, err)
	}
}

// TestTakeoverDropsOlderAnnounceSoon announces an ad that precedes the checkpoint at which the indexer took over the publisher. The indexer
// never walks back that far, so it must soon stop waiting for the announced ad to appear in the chain.
func TestTakeoverDropsOlderAnnounceSoon(t *testing.T) {
	c, ads := longChain(t, 6)
	n := openNode(t, vfs.NewMem(), c)
	n.i.headLagTimeout, n.i.handoffLagTimeout = time.Hour, 20*time.Millisecond
	n.know(c)
	n.takeOver(c, ads[4])
	n.notify(c, ads[1])
	n.idle()
	if got := n.store.ProgressSummary(c.id()).Mark.Ad; got != ads[5] {
		t.Errorf("mark %s, want the head", got)
	}
}

// TestReleasedPublisherIsFetchedFromScratch checks that a released publisher is fetched from the start of its chain when it is
// assigned again.
func TestReleasedPublisherIsFetchedFromScratch(t *testing.T) {
	c, _ := longChain(t, 5)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.open(c)
	n.sync(c)
	if known, err := n.store.Release(c.id()); err != nil || !known {
		t.Fatal(known, err)
	}
	for k := range 5 {
		n.wantGone(testMultihashes(t, fmt.Sprint(k), 10))
	}
	n.open(c)
	n.sync(c)
	for k := range 5 {
		n.wantFound(testMultihashes(t, fmt.Sprint(k), 10), fmt.Sprint(k))
	}
}

// TestTakeoverByHolderAppliesMissedChanges covers a former owner (a holder) that takes a publisher back from another indexer. The holder
// must apply the removals and updates that were published while the other indexer was the owner, whether or not it has read them before.
func TestTakeoverByHolderAppliesMissedChanges(t *testing.T) {
	for _, hasRead := range []bool{false, true} {
		t.Run(fmt.Sprint("hasRead=", hasRead), func(t *testing.T) {
			c := newTestChain(t)
			n := openNode(t, vfs.NewMem(), c)
			n.know(c)
			n.open(c)
			for _, contextID := range []string{"a", "b", "c"} {
				c.content(contextID, 10)
			}
			n.sync(c)
			n.closeRole(c)
			c.content("x", 10)
			c.remove("a")
			c.ad(schema.Advertisement{ContextID: []byte("b"), Metadata: []byte("new")})
			c.content("y", 10)
			if hasRead {
				n.sync(c)
			}
			n.takeOver(c, c.head)
			c.content("z", 10)
			n.sync(c)

			n.wantGone(testMultihashes(t, "a", 10))
			if v := n.found(testMultihashes(t, "b", 1)[0]); len(v) != 1 || string(v[0].Metadata) != "new" {
				t.Errorf("got %v, want the metadata that was published in between", v)
			}
			n.wantFound(testMultihashes(t, "c", 10), "c")
			n.wantFound(testMultihashes(t, "z", 10), "z")
			n.until("all is applied up to the head", func() bool {
				st, _, err := n.store.RoleState(c.id())
				return err == nil && st.Ad == c.head && st.Height == 8 && st.Pending == 0
			})
		})
	}
}

// TestTakeoverAfterForkKeepsReusedContext covers a former owner whose checkpoint is on an abandoned branch. It must apply the removals of
// the new branch, but not those that precede the fork.
func TestTakeoverAfterForkKeepsReusedContext(t *testing.T) {
	c := newTestChain(t)
	kept, removed := testMultihashes(t, "kept", 10), testMultihashes(t, "removed", 10)
	c.put("reused", testMultihashes(t, "first use", 10))
	c.remove("reused")
	c.put("reused", kept)
	forkPoint := c.put("removed", removed)
	c.put("abandoned", testMultihashes(t, "abandoned", 10))
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.open(c)
	n.sync(c)

	c.setHead(forkPoint)
	c.remove("removed")
	c.put("newest", testMultihashes(t, "newest", 10))
	n.closeRole(c)
	n.takeOver(c, c.head)
	n.sync(c)
	n.wantFound(kept, "reused")
	n.wantGone(removed)
}

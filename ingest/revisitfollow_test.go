package ingest

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store"
)

// takeOverAgain hands a publisher off, and takes it over again at its head. The indexer must not have read that ad.
func (n *testNode) takeOverAgain(t *testing.T, c *testChain, height uint64) {
	t.Helper()
	n.closeRole(c)
	takeover := store.Takeover{Publisher: c.id(), From: "source", Mark: store.AdRef{Ad: c.head, Pos: positionStride}, Height: height}
	succeed(t, n.store.TakeOver([]store.Takeover{takeover})[0])
	n.finishRequests(c)
}

func (n *testNode) finishRequests(c *testChain) {
	n.notify(c, c.head)
	n.until("the requests have ended", func() bool {
		_, isRequested, err := n.store.Revisit(c.id())
		return err == nil && !isRequested
	})
}

// TestTakeoverAfterForkKeepsReusedContext covers a former owner whose checkpoint is on an abandoned branch. It must apply the removals of
// the new branch, but not those that precede the fork.
func TestTakeoverAfterForkKeepsReusedContext(t *testing.T) {
	rangesOnly(t, "a log has no ranges")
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
	n.takeOverAgain(t, c, 6)
	n.wantFound(kept, "reused")
	n.wantGone(removed)
}

// TestFetchedRangeEndsAtSupersededAd fetches a range after the indexer has applied the removals around it. The older removal must not keep
// out the content of the range.
func TestFetchedRangeEndsAtSupersededAd(t *testing.T) {
	rangesOnly(t, "a log has no ranges")
	c := newTestChain(t)
	c.put("reused", testMultihashes(t, "first use", 10))
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.open(c)
	n.sync(c)

	kept := testMultihashes(t, "kept", 10)
	from := c.remove("reused")
	c.put("reused", kept)
	top := c.put("superseded", testMultihashes(t, "superseded", 10))
	c.remove("superseded")
	n.takeOverAgain(t, c, 5)
	bulk := n.store.Bulk
	succeed(t, bulk.RequestFill(c.id(), store.FillRequest{Top: top, Height: 4, Stops: []cid.Cid{from}}))
	succeed(t, bulk.FillByCopy(c.id(), top, false))
	n.finishRequests(c)
	n.wantFound(kept, "reused")
}

// TestTakeoverBeforeABorrowedRangeFetchesIt takes a publisher over at an ad that precedes a range which the indexer has borrowed and
// passed. The new open range includes that range, so the indexer must have its content.
func TestTakeoverBeforeABorrowedRangeFetchesIt(t *testing.T) {
	rangesOnly(t, "a log has no ranges")
	c, ads := longChain(t, 4)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	takeover := store.Takeover{Publisher: c.id(), From: "source", Mark: store.AdRef{Ad: ads[0], Pos: positionStride}, Height: 1}
	lending := takeover
	lending.Spans = []store.Range{{From: ads[1], To: ads[2]}}
	succeed(t, n.store.TakeOver([]store.Takeover{lending})[0])
	n.sync(c)
	borrowed := testMultihashes(t, "2", 10)
	n.wantGone(borrowed)

	n.closeRole(c)
	succeed(t, n.store.TakeOver([]store.Takeover{takeover})[0])
	n.finishRequests(c)
	n.wantFound(borrowed, "2")
}

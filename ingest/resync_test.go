package ingest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// longChain returns a chain of n ads with 10 multihashes each. Their context IDs are "0", "1", and so on.
func longChain(t *testing.T, n int) (c *testChain, ads []cid.Cid) {
	c = newTestChain(t)
	for k := range n {
		ads = append(ads, c.put(fmt.Sprint(k), testMultihashes(t, fmt.Sprint(k), 10)))
	}
	return c, ads
}

// TestResyncResumesAfterRestart checks that a resync that is stuck at a missing ad resumes automatically after a restart.
func TestResyncResumesAfterRestart(t *testing.T) {
	c, ads := longChain(t, 40)
	fs := vfs.NewMem()
	n := openNode(t, fs, c)
	n.know(c)
	n.sync(c)
	if _, err := n.store.RemoveProvider(c.id()); err != nil {
		t.Fatal(err)
	}
	n.wantGone(testMultihashes(t, "0", 10))
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == ads[20] {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
	if err := n.i.Sync(c.id(), SyncOptions{Resync: true}); err != nil {
		t.Fatal(err)
	}
	n.until("the newer half is back", func() bool { return len(n.found(testMultihashes(t, "21", 1)[0])) == 1 })
	if got := n.i.Syncing(); !slices.Contains(got, c.id()) {
		t.Errorf("syncing %v, want the publisher among them", got)
	}
	if err := n.store.Sync(); err != nil {
		t.Fatal(err)
	}
	n.close()
	c.setFault(nil)

	again := openNode(t, fs, c)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- again.i.Run(ctx) }()
	again.until("the oldest ad is back", func() bool { return len(again.found(testMultihashes(t, "0", 1)[0])) == 1 })
	again.until("nothing is wished any more", func() bool { return len(again.i.Syncing()) == 0 })
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// TestNewHeadDoesNotWaitForAResync checks that a new ad is applied while a resync is still in progress.
func TestNewHeadDoesNotWaitForAResync(t *testing.T) {
	c, ads := longChain(t, 60)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.sync(c)
	let := make(chan struct{})
	reached := make(chan struct{})
	var once sync.Once
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == ads[40] {
			once.Do(func() { close(reached) })
			<-let
		}
		return nil
	})
	if err := n.i.Sync(c.id(), SyncOptions{Resync: true}); err != nil {
		t.Fatal(err)
	}
	<-reached
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == ads[0] {
			return ipnihttp.ErrNotFound // keeps the resync from finishing
		}
		return nil
	})
	fresh := c.put("fresh", testMultihashes(t, "fresh", 10))
	n.notify(c, fresh)
	close(let)
	n.until("the new ad is applied", func() bool { return len(n.found(testMultihashes(t, "fresh", 1)[0])) == 1 })
	if got := n.i.Syncing(); !slices.Contains(got, c.id()) {
		t.Error("the resync was over before the new head, so nothing is shown")
	}
}

// A resync that waited for a second skip would ask the operator for the same decision again.
func TestResyncEndsAtAnAdThatWasSkippedBefore(t *testing.T) {
	c, ads := longChain(t, 4)
	lost := ads[1]
	c.lose(lost)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.notify(c, c.head)
	n.untilGapAt(c, lost)
	succeed(t, n.i.Skip(c.id(), lost, "it is lost"))
	n.untilApplied(c, c.head)

	succeed(t, n.i.Sync(c.id(), SyncOptions{Resync: true}))
	n.until("the resync has ended", func() bool {
		_, isRequested, err := n.store.Revisit(c.id())
		return err == nil && !isRequested
	})
	if gaps, err := n.store.Scans(c.id()); err != nil || len(gaps) > 0 {
		t.Errorf("the resync reports the gaps %v (error %v), want none", gaps, err)
	}
	n.wantFound(testMultihashes(t, "2", 10), "2")
}

// TestResyncDoesNotRestoreRemovedContent removes a context while a resync is still walking back towards the ad that added it. The context's
// content must stay removed after the resync.
func TestResyncDoesNotRestoreRemovedContent(t *testing.T) {
	c, ads := longChain(t, 60)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	n.sync(c)
	let, reached := make(chan struct{}), make(chan struct{})
	var once sync.Once
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == ads[40] {
			once.Do(func() { close(reached) })
			<-let
		}
		return nil
	})
	if err := n.i.Sync(c.id(), SyncOptions{Resync: true}); err != nil {
		t.Fatal(err)
	}
	<-reached
	c.setFault(nil)
	c.remove("10")
	n.notify(c, c.head)
	close(let)
	n.untilApplied(c, c.head)
	n.until("all is applied again", func() bool {
		left, err := n.store.ReapplyingOf()
		return err == nil && len(left) == 0
	})
	n.wantGone(testMultihashes(t, "10", 10))
	n.wantFound(testMultihashes(t, "11", 10), "11")
}

// TestDepthLimitHoldsWhenNewHeadInterruptsWalk checks that a walk keeps its depth limit when a new head interrupts it.
func TestDepthLimitHoldsWhenNewHeadInterruptsWalk(t *testing.T) {
	const depth = 50
	c, ads := longChain(t, 100)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	let, reached := make(chan struct{}), make(chan struct{})
	var once sync.Once
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == ads[80] {
			once.Do(func() { close(reached) })
			<-let
		}
		return nil
	})
	if err := n.i.Sync(c.id(), SyncOptions{Depth: depth}); err != nil {
		t.Fatal(err)
	}
	<-reached
	fresh := c.put("fresh", testMultihashes(t, "fresh", 10))
	n.notify(c, fresh)
	close(let)
	n.untilApplied(c, fresh)
	n.idle()
	for k, ad := range ads {
		if got, want := c.timesAsked(ad) > 0, k >= len(ads)-depth; got != want {
			t.Errorf("ad %d of %d was asked for: %v, want %v", k, len(ads), got, want)
		}
	}
	n.wantFound(testMultihashes(t, "50", 10), "50")
	n.wantGone(testMultihashes(t, "49", 10))
}

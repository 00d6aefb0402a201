package ingest

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store"
)

// TestFetchKeepsWhatFollowsALostAd backfills a chain of which the publisher has lost an ad, and then requests it as ranges.
func TestFetchKeepsWhatFollowsALostAd(t *testing.T) {
	c, ads := longChain(t, 6)
	lost, top := ads[1], ads[4]
	c.lose(lost)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	takeover := store.Takeover{Publisher: c.id(), From: "source", Mark: store.AdRef{Ad: top, Pos: positionStride}, Height: 5}
	if err := errors.Join(n.store.TakeOver([]store.Takeover{takeover})[0], n.store.Backfill(c.id())); err != nil {
		t.Fatal(err)
	}
	n.notify(c, c.head)
	n.until("the backfill reports a gap", func() bool { return n.i.reprocessing().Gap(c.id()).Ad == lost })
	bulk := storeapi.Of(n.store).Bulk
	succeed(t, bulk.RequestFill(c.id(), storeapi.FillRequest{Top: top}))
	n.notify(c, c.head)
	n.until("the fill has ended", func() bool {
		_, isRequested, err := n.store.Revisit(c.id())
		return err == nil && !isRequested
	})
	for k := 2; k < len(ads); k++ {
		n.wantFound(testMultihashes(t, fmt.Sprint(k), 10), fmt.Sprint(k))
	}
	if err := n.store.Sync(); err != nil {
		t.Fatal(err)
	}
	role, _, err := n.store.RoleState(c.id())
	if want := []store.Range{{From: lost, To: top}}; err != nil || !slices.Equal(role.Spans, want) {
		t.Errorf("the spans are %v (%v), want %v", role.Spans, err, want)
	}
	n.wantRanges(c, store.Range{From: top})

	asked := c.timesAsked(top)
	request := storeapi.FillRequest{Top: lost, Height: 2}
	if err := errors.Join(bulk.RequestFill(c.id(), request), bulk.FillByCopy(c.id(), lost, false)); err != nil {
		t.Fatal(err)
	}
	n.notify(c, c.head)
	n.until("the lost ad is reported as a gap", func() bool { return n.i.reprocessing().Gap(c.id()).Ad == lost })
	if got := c.timesAsked(top); got != asked {
		t.Errorf("a newer ad was requested %d more times, want 0", got-asked)
	}
}

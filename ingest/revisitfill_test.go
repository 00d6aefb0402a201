package ingest

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// TestFetchKeepsWhatFollowsALostAd backfills a chain of which the publisher has lost an ad, and then requests it as ranges.
func TestFetchKeepsWhatFollowsALostAd(t *testing.T) {
	rangesOnly(t, "a log has no ranges")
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
	bulk := n.store.Bulk
	succeed(t, bulk.RequestFill(c.id(), store.FillRequest{Top: top}))
	n.notify(c, c.head)
	n.until("the fill has ended", func() bool {
		_, isRequested, err := n.store.Revisit(c.id())
		return err == nil && !isRequested
	})
	n.until("the head, which is not part of the fill, is applied", func() bool {
		state, known, err := n.store.AdState(c.head)
		return err == nil && known && state.Indexed()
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
	request := store.FillRequest{Top: lost, Height: 2}
	if err := errors.Join(bulk.RequestFill(c.id(), request), bulk.FillByCopy(c.id(), lost, false)); err != nil {
		t.Fatal(err)
	}
	n.notify(c, c.head)
	n.until("the lost ad is reported as a gap", func() bool { return n.i.reprocessing().Gap(c.id()).Ad == lost })
	if got := c.timesAsked(top); got != asked {
		t.Errorf("a newer ad was requested %d more times, want 0", got-asked)
	}
}

// TestFetchedRangeHasAllOfItsContent fetches a range that encloses a copied one. A copy of the larger range must include the content of
// both.
func TestFetchedRangeHasAllOfItsContent(t *testing.T) {
	rangesOnly(t, "a log has no ranges")
	c, ads := longChain(t, 6)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	takeover := store.Takeover{Publisher: c.id(), From: "source", Mark: store.AdRef{Ad: c.head, Pos: positionStride}, Height: 6}
	succeed(t, n.store.TakeOver([]store.Takeover{takeover})[0])
	bulk := n.store.Bulk

	// Record a copy of the first ad. Its content is omitted, so the larger range can get that content only from the publisher.
	succeed(t, bulk.RequestFill(c.id(), store.FillRequest{Top: ads[0], Height: 1}))
	succeed(t, bulk.AddLedger([]store.LedgerRow{{Publisher: c.id(), Key: bulk.LedgerKey(ads[0]), Verdict: uint8(store.Applied)}}))
	succeed(t, bulk.Filled(c.id(), ads[0], store.ChainPart{}, c.head, uint64(positionStride)))

	succeed(t, bulk.RequestFill(c.id(), store.FillRequest{Top: ads[3], Height: 4}))
	succeed(t, bulk.FillByCopy(c.id(), ads[3], false))
	n.finishRequests(c)

	part, ok, err := bulk.SectionTo(c.id(), ads[3], c.head, nil)
	if err != nil || !ok {
		t.Fatalf("the store does not offer the range: %v", err)
	}
	records, _, err := bulk.RecordsOf(nil, func(_ peer.ID, first, last uint64) bool { return part.Has(first, last) }, 0, 100)
	if err != nil || len(records) != 4 {
		t.Errorf("a copy of the range has %d records (%v), want 4", len(records), err)
	}
}

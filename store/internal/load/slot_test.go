package load_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// manyFills exceeds the number of slots that have the maximum stride.
const manyFills = 200

// fillEachAd copies the ledger entry of each ad after the first, as a range of its own.
func fillEachAd(t *testing.T, holder *state.State, c testChain) {
	t.Helper()
	bulk := load.On(holder)
	for n := 2; n < len(c); n++ {
		if err := bulk.RequestFill("pub", store.FillRequest{Top: c[n].Ad}); err != nil {
			t.Fatalf("fill of ad %d: %v", n, err)
		}
		entry := store.LedgerRow{Publisher: "pub", Key: bulk.LedgerKey(c[n].Ad), Verdict: uint8(rows.Applied)}
		storetest.Must(t, bulk.AddLedger([]store.LedgerRow{entry}))
		storetest.Must(t, bulk.Filled("pub", c[n].Ad, store.ChainPart{From: c[n-1].Ad}, cid.Undef, 0))
	}
	for n := 2; n < len(c); n++ {
		part, ok, err := bulk.SectionTo("pub", c[n].Ad, c[n].Ad, nil)
		if err != nil || !ok || part.From != c[n-1].Ad {
			t.Fatalf("the section of ad %d starts after %s (found: %t, error: %v), want %s", n, part.From, ok, err, c[n-1].Ad)
		}
	}
}

// A holder reads all new ads, so the fills of an aging pool must not use up its slots, even if the length of the chain is unknown.
func TestHolderFillsAnyNumberOfRangesThatItHasRead(t *testing.T) {
	c, holder := newTestChain(manyFills), openMember(t, vfs.NewMem())
	storetest.Must(t, load.On(holder).Hold("pub", store.ReadPoint{Ad: c[1].Ad, Height: 1}, nil, storetest.Time))
	c.walk(t, holder, 1, manyFills)
	for n := 2; n <= manyFills; n++ {
		c.apply(t, holder, n)
	}
	fillEachAd(t, holder, c)
}

func TestHolderFillsManyRangesThatItHasNotRead(t *testing.T) {
	c := newTestChain(manyFills)
	fillEachAd(t, newHolder(t, completeOwner(t, c)), c)
}

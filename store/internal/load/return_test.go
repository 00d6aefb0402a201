package load_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// This file tests stores that take a publisher over for the second time.

// returnedOwner returns a store that has stored ads 1 to 3, has then read up to ad 6 as a holder, and has taken over again at an ad.
func returnedOwner(t *testing.T, c testChain, at int) *state.State {
	t.Helper()
	s := completeOwner(t, c[:4])
	_, err := roles.On(s).CloseRoles([]peer.ID{"pub"}, storetest.Time)
	storetest.Must(t, err)
	c.walk(t, s, 3, 6)
	c.apply(t, s, 4, 5, 6)
	o := roles.Takeover{Publisher: "pub", From: "other", Time: storetest.Time, Mark: c[at].AdRef, Height: uint64(at)}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{o})...)
	return s
}

func TestReturnedOwnerReportsTheOrderOfItsRanges(t *testing.T) {
	c := newTestChain(6)
	checkList(t, "after a later ad", roleOf(t, returnedOwner(t, c, 6)).Layout.Order, c[3].Ad, c[6].Ad)
	checkList(t, "after an earlier ad", roleOf(t, returnedOwner(t, c, 2)).Layout.Order, c[2].Ad, c[3].Ad)
}

func TestBackfillGetsEachRangeOfItsSourceOnce(t *testing.T) {
	c := newTestChain(8)
	source := returnedOwner(t, c, 6)
	c.walk(t, source, 6, 8)
	c.apply(t, source, 7, 8)
	for top, want := range map[int]uint64{8: 2 * entriesPerAd, 2: 2 * entriesPerAd} {
		part, ok, err := load.On(source).PartTo("pub", c[top].Ad, c[8].Ad, false)
		if err != nil || !ok {
			t.Fatalf("the source offers no part up to ad %d: %v", top, err)
		}
		counts, err := load.On(source).Count(map[peer.ID]store.ChainPart{"pub": part}, func() error { return nil })
		if err != nil || counts["pub"] != want {
			t.Errorf("the part up to ad %d has %d entries (%v), want %d", top, counts["pub"], err, want)
		}
	}
}

func TestFillOfStoredContentOnlyDividesIt(t *testing.T) {
	c := newTestChain(10)
	owner := returnedOwner(t, c, 6)
	storetest.Must(t, load.On(owner).RequestFill("pub", store.FillRequest{Top: c[2].Ad}))
	role := roleOf(t, owner)
	checkList(t, "ranges", role.Ranges, c.span(0, 2), c.span(2, 3), rows.Range{From: c[6].Ad})
	if role.Filling {
		t.Error("the store fills a range that it has")
	}

	lender := frozenOwner(t, vfs.NewMem(), c)
	storetest.Must(t, roles.On(lender).Unfreeze(), load.On(lender).RequestFill("pub", store.FillRequest{Top: c[9].Ad}))
	checkList(t, "spans", roleOf(t, lender).Spans, c.span(8, 9), c.span(9, 10), c.span(4, 6))
}

func TestRangeIsNotFilledTwice(t *testing.T) {
	c := newTestChain(6)
	source := completeOwner(t, c)
	holder := newHolder(t, source)
	fill(t, source, holder, c[4].Ad, c[2].Ad)
	request := store.FillRequest{Top: c[4].Ad, Stops: []cid.Cid{c[3].Ad}}
	if err := load.On(holder).RequestFill("pub", request); !errors.Is(err, rows.ErrInvalid) {
		t.Errorf("got error %v, want %v", err, rows.ErrInvalid)
	}
}

// The publisher has failed before the store could fetch ads 5 and 6, which it had skipped as a holder.
func TestReturnedOwnerSkipsWhatItCannotFetch(t *testing.T) {
	c := newTestChain(6)
	s := returnedOwner(t, c, 4)
	to := store.ReadPoint{Ad: c[6].Ad, Height: 6}
	storetest.Must(t, load.On(s).SkipAhead("pub", to, store.Order{}, storetest.Time))
	role := roleOf(t, s)
	checkList(t, "ranges", role.Ranges, c.span(0, 3), rows.Range{From: c[6].Ad})
	if role.Ad != c[6].Ad {
		t.Errorf("the checkpoint is at height %d, want 6", role.Height)
	}
	fill(t, completeOwner(t, c), s, c[6].Ad, c[3].Ad)
	checkList(t, "content", c.found(t, s), 1, 2, 3, 4, 5, 6)
}

func TestOnlyOldRangesAreReclaimed(t *testing.T) {
	c := newTestChain(10)
	holder := newHolder(t, completeOwner(t, c))
	fill(t, completeOwner(t, c), holder, c[6].Ad, c[4].Ad)
	fill(t, completeOwner(t, c), holder, c[2].Ad)
	for _, test := range []struct {
		name string
		s    *state.State
		r    rows.Range
		want bool
	}{
		{"a range before the last takeover", returnedOwner(t, c, 6), c.span(0, 3), true},
		{"the open range", returnedOwner(t, c, 6), rows.Range{From: c[6].Ad}, false},
		{"a part of a range", returnedOwner(t, c, 6), c.span(0, 2), false},
		{"a range during reprocessing", returnedOwner(t, c, 4), c.span(0, 3), false},
		{"a span that a successor can borrow", frozenOwner(t, vfs.NewMem(), c), c.span(4, 6), false},
		{"the span in the lowest slot", holder, c.span(0, 2), false},
		{"another filled span", holder, c.span(4, 6), true},
	} {
		if err := load.On(test.s).DropRange("pub", store.Section(test.r)); (err == nil) != test.want {
			t.Errorf("%s: got error %v, want success to be %v", test.name, err, test.want)
		}
	}
}

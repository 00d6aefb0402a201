package load_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// takeOver makes a store the owner of the ads after the given height. It moves the ads to the positions that a new walk would choose.
func (c testChain) takeOver(t *testing.T, s *state.State, height int, borrowed ...rows.Range) {
	t.Helper()
	o := roles.Takeover{
		Publisher: "pub", From: "before", Time: storetest.Time,
		Mark: rows.AdRef{Ad: c[height].Ad, Pos: 1 << 32}, Height: uint64(height), Spans: borrowed,
	}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{o})...)
	for n := 1; n < len(c); n++ {
		c[n].Pos += s.Known("pub").Progress.Epoch
	}
}

// remove applies an ad as the removal of its context.
func (c testChain) remove(t *testing.T, s *state.State, height int) {
	t.Helper()
	w, err := apply.Begin(s, c[height])
	storetest.Must(t, err)
	_, err = w.Commit(storetest.Removal)
	storetest.Must(t, err)
}

// The holder follows the chain from ad 10, and has never read ads 5 to 9.
func TestHolderThatTakesOverAtACopiedAdReadsTheNewerAds(t *testing.T) {
	c := newTestChain(10)
	owner := completeOwner(t, c)
	holder := newHolder(t, owner)
	fill(t, owner, holder, c[4].Ad, c[2].Ad)

	c.takeOver(t, holder, 4)
	stopsWalks, err := chains.On(holder).InChain("pub", c[10].Ad)
	storetest.Must(t, err)
	if stopsWalks {
		t.Error("a walk would stop at ad 10, so the new owner would claim ads 5 to 9 without their content")
	}
	checkList(t, "content", c.found(t, holder), 3, 4)
	checkList(t, "spans", roleOf(t, holder).Spans, c.span(2, 4))
}

// Ad 5 removes a context, and ad 7 uses it again. Ad 11 removes the context of ad 8.
func TestHolderThatReadsARemovalAgainKeepsNewerContent(t *testing.T) {
	c := newTestChain(11)
	c[5].ContextID, c[11].ContextID = c[7].ContextID, c[8].ContextID
	owner := openMember(t, vfs.NewMem())
	storetest.Must(t, roles.On(owner).Open([]peer.ID{"pub"}, storetest.Time)...)
	c.walk(t, owner, 0, 10)
	c.remove(t, owner, 5)
	c.apply(t, owner, 1, 2, 3, 4, 6, 7, 8, 9, 10)
	holder := newHolder(t, owner)
	fill(t, owner, holder, c[9].Ad, c[6].Ad)

	c.takeOver(t, holder, 2, c.span(6, 9))
	if request := holder.Known("pub").Revisit; request.Follow && request.Until.Ad != c[2].Ad {
		t.Error("the store would apply the removals before ad 2 again")
	}
	c.walk(t, holder, 2, 11)
	c.remove(t, holder, 11)
	c.remove(t, holder, 5)
	checkList(t, "content after the removals", c.found(t, holder), 7, 9)
	c.apply(t, holder, 3, 4, 6, 7, 8, 9, 10)
	checkList(t, "content", c.found(t, holder), 3, 4, 6, 7, 9, 10)
	checkList(t, "spans", roleOf(t, holder).Spans, c.span(6, 9))
}

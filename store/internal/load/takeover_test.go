package load_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/merge"
	"github.com/signpost-index/signpost/store/internal/records"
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

// newReusingChain returns a chain in which ad 5 removes a context, and ad 7 uses it again. Ad 11 removes the context of ad 8.
func newReusingChain() testChain {
	c := newTestChain(11)
	c[5].ContextID, c[11].ContextID = c[7].ContextID, c[8].ContextID
	return c
}

// ownerOfReusingChain returns a store that has read that chain up to head, and has applied its removals and the given ads.
func ownerOfReusingChain(t *testing.T, head int, applied ...int) *state.State {
	t.Helper()
	c, s := newReusingChain(), openMember(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	c.walk(t, s, 0, head)
	for _, removal := range []int{11, 5} {
		if removal <= head {
			c.remove(t, s, removal)
		}
	}
	c.apply(t, s, applied...)
	return s
}

// restartedHolder returns a store that has copied ads 7 to 9 of the reusing chain, and has then taken over at the given height.
func restartedHolder(t *testing.T, height int) (testChain, *state.State) {
	t.Helper()
	c, owner := newReusingChain(), ownerOfReusingChain(t, 10, 1, 2, 3, 4, 6, 7, 8, 9, 10)
	holder := newHolder(t, owner)
	fill(t, owner, holder, c[9].Ad, c[6].Ad)
	c.takeOver(t, holder, height, c.span(6, 9))
	return c, holder
}

func TestHolderThatReadsARemovalAgainKeepsNewerContent(t *testing.T) {
	c, holder := restartedHolder(t, 2)
	if request := holder.Known("pub").Requests; request.Follow != nil && request.Follow.Until.Ad != c[2].Ad {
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

// A store that still has to apply older removals may do so before it reads the head of the chain.
func TestHolderThatReprocessesARemovalKeepsNewerContent(t *testing.T) {
	for _, tc := range []struct {
		name      string
		from, to  int // of the loan
		endsAtKey bool
	}{
		{"the loan equals the span", 6, 9, false},
		{"the loan ends later", 6, 10, false},
		{"the loan starts earlier and the span ends at a ledger key", 5, 9, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, owner := newReusingChain(), ownerOfReusingChain(t, 10, 1, 2, 3, 4, 6, 7, 8, 9, 10)
			holder, top := newHolder(t, owner), c[9].Ad
			if tc.endsAtKey {
				top = store.AdOfKey(load.On(owner).LedgerKey(top))
			}
			fill(t, owner, holder, top, c[6].Ad)
			c.takeOver(t, holder, tc.from, c.span(tc.from, tc.to))
			c[5].Pos = holder.Known("pub").Progress.Mark.Pos - rows.Position(tc.from-5)
			c.remove(t, holder, 5)
			checkList(t, "content", c.found(t, holder), 7, 8, 9)
		})
	}
}

func TestHolderThatSkimsARemovalKeepsNewerContent(t *testing.T) {
	c, holder := restartedHolder(t, 2)
	skim := func(height int, passed ...cid.Cid) {
		ad := c[height]
		storetest.Must(t, inventory.On(holder).ApplyUnrecorded(store.UnrecordedAd{
			Publisher: "pub", Provider: ad.Provider, Ad: ad.Ad, Pos: uint64(ad.Pos), ContextID: ad.ContextID, Remove: true, Passed: passed,
		}))
	}
	skim(11)
	skim(5, c[9].Ad)
	checkList(t, "content", c.found(t, holder), 7, 9)
}

// mergeRows merges one store into another, except for the postings.
func mergeRows(t *testing.T, from, to *state.State) {
	t.Helper()
	ctx, noPause := t.Context(), func() error { return nil }
	summaryOf := func(s *state.State) []store.ChainSummary {
		summary, _, err := merge.On(s).Summary("pub")
		storetest.Must(t, err)
		return []store.ChainSummary{summary}
	}
	described, err := merge.On(from).Describe(ctx, summaryOf(to), noPause)
	storetest.Must(t, err)
	m, err := merge.On(to).Begin(ctx, described, func(_, _ peer.ID) bool { return true }, noPause)
	storetest.Must(t, err)
	err = merge.On(from).Export(ctx, m.Selections(), func(records []store.MergedRecord, providers []store.MergedProvider) error {
		return errors.Join(m.AddRecords(records, make(map[uint64]uint64)), m.AddProviders(providers))
	})
	storetest.Must(t, err)
	storetest.Must(t, m.Commit(ctx, summaryOf(from)), m.Results()[0].Err)
}

func TestHolderThatMergesOlderAdsKeepsNewerContent(t *testing.T) {
	for _, tc := range []struct {
		name    string
		head    int   // of the source
		applied []int // by the source
		want    []int
	}{
		{"the removals are in the tail", 11, []int{1, 2}, []int{7, 9}},
		{"the checkpoint precedes the span", 11, []int{1, 2, 3, 4, 6}, []int{7, 9}},
		{"the tail precedes the span", 6, []int{1, 2}, []int{7, 8, 9}},
		{"the whole source precedes the span", 6, []int{1, 2, 3, 4, 6}, []int{7, 8, 9}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, holder := restartedHolder(t, 2)
			source := ownerOfReusingChain(t, tc.head, tc.applied...)
			registerProvider(t, source)
			mergeRows(t, source, holder)
			checkList(t, "content", c.found(t, holder), tc.want...)
		})
	}
}

// registerProvider adds the provider of the test chains to a store's registry. A merge deletes only the content of such providers.
func registerProvider(t *testing.T, s *state.State) {
	t.Helper()
	storetest.Must(t, s.ChangeNow("register the provider", func(tx *state.Tx) error {
		return records.TakeOverProvider(tx, records.Provider{ID: "prov", Publisher: "pub"}, 0)
	}))
}

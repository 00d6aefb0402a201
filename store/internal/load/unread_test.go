package load_test

import (
	"errors"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/merge"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestLayoutListsAllContent(t *testing.T) {
	c := newTestChain(12)
	first := frozenOwner(t, vfs.NewMem(), c)
	second := handOff(t, first)
	heights := map[cid.Cid]uint64{c[2].Ad: 2, c[4].Ad: 4, c[6].Ad: 6, c[8].Ad: 8, c[10].Ad: 10}
	if got := roleOf(t, first).Layout; !got.Complete || !maps.Equal(got.Heights, heights) {
		t.Errorf("the holder has the layout %+v, want a complete one with the heights %v", got, heights)
	}

	c.walk(t, second, 2, 12)
	c.apply(t, second, 12, 11, 10, 9, 8, 6, 5, 3)
	if got := roleOf(t, second).Layout; got != nil {
		t.Errorf("an owner without errors has the layout %+v, want none", got)
	}
	storetest.Must(t, chains.On(second).SetError("pub", "connection refused", storetest.Time))
	checkList(t, "runs of the stuck owner", roleOf(t, second).Layout.Runs, c.span(2, 3), c.span(7, 8), c.span(10, 12))

	handOff(t, second)
	st := roleOf(t, second)
	checkList(t, "its spans after a handoff without a freeze", st.Spans, c.span(10, 12), c.span(7, 8))
	if !st.Layout.Complete {
		t.Error("its layout is incomplete")
	}
}

func TestUnreadRangesArePlacedInTheOrderOfTheChain(t *testing.T) {
	c := newTestChain(10)
	for _, tops := range [][]int{{6, 10}, {10, 6}} {
		lender := frozenOwner(t, vfs.NewMem(), c)
		owner := handOff(t, lender)
		for _, top := range tops {
			request := store.FillRequest{Top: c[top].Ad, Height: 10, Order: new(store.Order)}
			if err := load.On(owner).RequestFill("pub", request); !errors.Is(err, store.ErrUnplaced) {
				t.Fatalf("without the order of ad %d: got error %v, want %v", top, err, store.ErrUnplaced)
			}
			landmarks, err := load.On(owner).Landmarks("pub")
			storetest.Must(t, err)
			*request.Order, err = load.On(lender).OrderOf("pub", request.Top, landmarks)
			storetest.Must(t, err, load.On(owner).RequestFill("pub", request))
			fill(t, lender, owner, request.Top)
		}
		checkList(t, "content", c.found(t, owner), 5, 6, 9, 10)
		checkList(t, "uncounted spans", roleOf(t, owner).Layout.Uncounted, c.span(tops[0]-2, tops[0]), c.span(tops[1]-2, tops[1]))
		scans, err := chains.On(owner).Scans("pub")
		storetest.Must(t, err)
		var resumeAt []cid.Cid
		for _, scan := range scans {
			resumeAt = append(resumeAt, scan.Next)
		}
		checkList(t, "unfinished walks, newest first", resumeAt, c[10].Ad, c[6].Ad)
		if _, offers, err := load.On(owner).SectionTo("pub", c[2].Ad, c[2].Ad, nil); offers || err != nil {
			t.Errorf("the owner offers the ad at which it took over (error: %v)", err)
		}
	}
}

// TestSpanExcludesSkippedAds records an older ad at a position within a span, as a merge does in a frozen store.
func TestSpanExcludesSkippedAds(t *testing.T) {
	c := newTestChain(10)
	s := frozenOwner(t, vfs.NewMem(), c)
	storetest.Must(t, s.Change("move an ad of", "pub", func(tx *state.Tx) error {
		prior, _, err := chains.LedgerEntry(tx, "pub", c[3].Ad)
		return errors.Join(err, chains.SetLedger(tx, "pub", rows.AdRef{Ad: c[3].Ad, Pos: c[9].Pos}, rows.SkippedFrozen, "", prior))
	}))
	if _, offers, err := load.On(s).SectionTo("pub", c[3].Ad, c[3].Ad, nil); offers || err != nil {
		t.Errorf("the store offers an ad that it has skipped (error: %v)", err)
	}
	part, _, err := load.On(s).SectionTo("pub", c[10].Ad, c[10].Ad, []cid.Cid{c[3].Ad})
	if err != nil || part.From != c[8].Ad {
		t.Errorf("got a part that starts after %s and error %v, want one that starts after ad 8", part.From, err)
	}
}

// The copy of an unread range has no ledger entries, which would show that the source of a merge has never had its records.
func TestMergeKeepsAnUnreadRangeThatItsSourceLacks(t *testing.T) {
	c := newTestChain(10)
	for name, omitRange := range map[string]func(*testing.T, *state.State){
		"frozen": func(t *testing.T, source *state.State) {
			storetest.Must(t, roles.On(source).Freeze(storetest.Time))
			c.apply(t, source, 5, 6)
		},
		"rejected": func(t *testing.T, source *state.State) {
			for _, ad := range c[5:7] {
				storetest.Write(t, source, ad, records.Effect{Kind: records.EffectNone, Verdict: rows.Rejected})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			target := ownerWithGap(t, c)
			order := &store.Order{Newer: []cid.Cid{c[8].Ad}}
			storetest.Must(t, load.On(target).RequestFill("pub", store.FillRequest{Top: c[6].Ad, Height: 10, Order: order}))
			fill(t, frozenOwner(t, vfs.NewMem(), c), target, c[6].Ad)
			storetest.Must(t, roles.On(target).Freeze(storetest.Time))

			source := openMember(t, vfs.NewMem())
			storetest.Must(t, roles.On(source).Open([]peer.ID{"pub"}, storetest.Time)...)
			c.walk(t, source, 0, 10)
			register := storetest.Updating(storetest.Content, records.ProviderUpdate{Addrs: []string{"/dns/provider"}})
			storetest.Write(t, source, c[1], register, storetest.MH(entriesPerAd))
			omitRange(t, source)
			c.apply(t, source, 2, 3, 4, 7, 8, 9, 10)

			mergeRemovals(t, merge.On(source), merge.On(target))
			if target.Known("pub").Progress.Mark.Ad != c[10].Ad {
				t.Error("the target has not caught up")
			}
			checkList(t, "content", c.found(t, target), 5, 6, 9, 10)
		})
	}
}

// mergeRemovals merges a chain into a store that accepts no content.
func mergeRemovals(t *testing.T, source, target store.Merger) {
	t.Helper()
	ctx, noPause := t.Context(), func() error { return nil }
	summary, _, err := target.Summary("pub")
	storetest.Must(t, err)
	described, err := source.Describe(ctx, []store.ChainSummary{summary}, noPause)
	storetest.Must(t, err)
	m, err := target.Begin(ctx, described, func(_, _ peer.ID) bool { return true }, noPause)
	storetest.Must(t, err)
	storetest.Must(t, source.Export(ctx, m.Selections(), func(records []store.MergedRecord, providers []store.MergedProvider) error {
		return errors.Join(m.AddRecords(records, make(map[uint64]uint64)), m.AddProviders(providers))
	}))
	storetest.Must(t, m.Commit(ctx, []store.ChainSummary{described[0].ChainSummary}))
}

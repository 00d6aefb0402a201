package load_test

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestPartCountsWhenComplete backfills a chain by copying parts of it from other stores. As each requested part arrives, the range of ads
// that the store has must grow towards the start of the chain. A part must have no effect if it was not requested, or if the store has
// released the publisher.
func TestPartCountsWhenComplete(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	var ads []records.Ad
	for range 6 {
		ads = append(ads, c.Next("a", "m"))
	}
	r, l := roles.On(s), load.On(s)
	storetest.Must(t, r.TakeOver([]roles.Takeover{{Publisher: "pub", From: "before", Time: storetest.Time, Mark: rows.AdRef{Ad: ads[4].Ad, Pos: 1 << 32}, Height: 5}})[0])
	storetest.Must(t, r.Backfill("pub"))
	first := func(want cid.Cid, filling bool) {
		t.Helper()
		storetest.Must(t, s.Sync())
		st, _, err := r.RoleState("pub")
		storetest.Must(t, err)
		if !st.Ranges[0].From.Equals(want) || st.Filling != filling {
			t.Errorf("the first range begins after %s, filling %v", st.Ranges[0].From, st.Filling)
		}
	}
	part := store.ChainPart{From: ads[2].Ad}
	storetest.Must(t, l.Filled("pub", ads[4].Ad, part, cid.Undef, 0))
	first(ads[4].Ad, true) // no effect: the backfill uses a chain walk, not a copy
	storetest.Must(t, l.FillByCopy("pub", ads[4].Ad, true))
	storetest.Must(t, l.Filled("pub", ads[3].Ad, part, cid.Undef, 0))
	first(ads[4].Ad, true) // no effect: a different part was requested
	storetest.Must(t, l.Filled("pub", ads[4].Ad, part, cid.Undef, 0))
	first(ads[2].Ad, true)
	if p, ok, err := l.PartTo("pub", ads[4].Ad, ads[4].Ad, false); err != nil || !ok || !p.From.Equals(ads[2].Ad) || p.Behind {
		t.Errorf("the part here: %+v, %v, %v", p, ok, err)
	}
	if _, ok, err := l.PartTo("pub", ads[2].Ad, ads[4].Ad, false); err != nil || ok {
		t.Errorf("it says that it has what is before its range: %v", err)
	}
	storetest.Must(t, l.Filled("pub", ads[2].Ad, store.ChainPart{}, cid.Undef, 0))
	first(cid.Undef, false)
	storetest.Must(t, storetest.Sound(s))
	_, err := r.Release("pub", nil, nil)
	storetest.Must(t, err)
	storetest.Must(t, l.Filled("pub", ads[2].Ad, store.ChainPart{}, cid.Undef, 0))
	if _, ok := r.Assignment("pub"); ok {
		t.Error("a copy has brought a released publisher back")
	}
}

// TestRemovalsAreReappliedFromOldestSourceCheckpoint copies two parts of a chain from sources that have not applied the newest ads.
// The first copy creates a request to reapply the removals that its source has missed. The second copy must extend that request,
// because its source is further behind.
func TestRemovalsAreReappliedFromOldestSourceCheckpoint(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	var ads []records.Ad
	for range 5 {
		ad := c.Next("a", "m")
		ad.Pos += 1 << 32
		ads = append(ads, ad)
	}
	r, l := roles.On(s), load.On(s)
	storetest.Must(t, r.TakeOver([]roles.Takeover{{Publisher: "pub", From: "before", Time: storetest.Time, Mark: ads[1].AdRef}})[0])
	for n, ad := range ads[2:] {
		storetest.Write(t, s, ad, storetest.Content, storetest.MH(uint64(n)))
	}
	storetest.Must(t, r.Backfill("pub"), l.FillByCopy("pub", ads[1].Ad, true))
	newer := store.ChainPart{From: ads[0].Ad, Behind: true, Mark: ads[3].Ad}
	storetest.Must(t, l.Filled("pub", ads[1].Ad, newer, ads[4].Ad, uint64(ads[4].Pos)))
	older := store.ChainPart{Behind: true, Mark: ads[2].Ad}
	storetest.Must(t, l.Filled("pub", ads[0].Ad, older, ads[4].Ad, uint64(ads[4].Pos)))
	w, _, err := chains.On(s).Revisit("pub")
	if err != nil || !w.Follow || !w.Until.Ad.Equals(older.Mark) {
		t.Errorf("got request %+v, %v; want removals to be reapplied after %s", w, err, older.Mark)
	}
}

// TestPartLedgerHasOnlyItsAds checks that the exported ledger omits ads outside the copied part, such as those that the source is
// still backfilling. A walk stops at any ad in the ledger, so the content of such an ad would never be fetched.
func TestPartLedgerHasOnlyItsAds(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	var ads []records.Ad
	for n := range 5 {
		ad := c.Next(string(rune('a'+n)), "m")
		ad.Pos += 1 << 32
		ads = append(ads, ad)
	}
	r, l, content := roles.On(s), load.On(s), records.Effect{Kind: records.EffectContent, Verdict: rows.Applied}
	storetest.Must(t, r.TakeOver([]roles.Takeover{{Publisher: "pub", From: "before", Time: storetest.Time, Mark: ads[1].AdRef, Height: 2}})[0])
	storetest.Must(t, r.Backfill("pub"), chains.On(s).AddAgain("pub", []rows.AdRef{ads[0].AdRef}, true))
	for _, n := range []int{0, 2, 3, 4} {
		storetest.Write(t, s, ads[n], content, storetest.MH(uint64(n)))
	}
	p, ok, err := l.PartTo("pub", ads[3].Ad, ads[3].Ad, false)
	if err != nil || !ok || !p.From.Equals(ads[1].Ad) {
		t.Fatalf("%+v, %v, %v", p, ok, err)
	}
	got, _, err := l.LedgerOf(nil, func(_ peer.ID, pos uint64) bool { return p.HasAd(pos) }, nil, 10)
	if err != nil || len(got) != 2 {
		t.Errorf("%d ads, %v, want the two of the part", len(got), err)
	}
}

// TestOffChainContentIsCopiedTransitively covers off-chain content, which comes from a branch that the publisher has abandoned. A
// store has such content of its own, and copies more from another store. A copy made from this store must then include both sets of
// content, each with the name that identifies it.
func TestOffChainContentIsCopiedTransitively(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	r, l, c := roles.On(s), load.On(s), storetest.NewChain("pub", "prov")
	storetest.Must(t, r.Open([]peer.ID{"pub"}, storetest.Time)[0])
	ads := []records.Ad{c.Next("a", "m"), c.Next("b", "m"), c.Next("c", "m")}
	ads[2].Prev = ads[0].Ad
	for n, ad := range ads {
		ad.Pos <<= 32
		storetest.Write(t, s, ad, storetest.Content, storetest.MH(uint64(n)))
	}
	own, other := offChainParts(t, s), [16]byte{7}
	for range 2 { // repeating the copy changes nothing
		storetest.Must(t, l.BackfillByCopy([]peer.ID{"pub"})[0])
		storetest.Must(t, l.Filled("pub", ads[2].Ad, store.ChainPart{Left: 9, LeftNames: [][16]byte{other}}, cid.Undef, 0))
		p, ok, err := l.PartTo("pub", ads[2].Ad, ads[2].Ad, true)
		if err != nil || !ok || !p.Has(2, 2) || !slices.Contains(p.LeftNames, other) || len(own) != 1 || len(p.LeftNames) != 2 {
			t.Errorf("the next store gets what was copied: %v; names %x, own %q (%v)", p.Has(2, 2), p.LeftNames, own, err)
		}
	}
	storetest.Must(t, l.OffChainCopied("pub", uint64(rows.MaxPosition)))
	if got := offChainParts(t, s); len(got) != 0 {
		t.Errorf("copied, and it still says that it has %q", got)
	}
}

// TestPartReportsOnlyOwnOffChainContent checks that a part of a chain reports off-chain content only if the part includes such
// content. A false report would make the store that copies the part claim content that it does not have.
func TestPartReportsOnlyOwnOffChainContent(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)[0])
	ads := []records.Ad{c.Next("a", "m"), c.Next("b", "m"), c.Next("c", "m")}
	ads[2].Prev = ads[0].Ad
	for n, ad := range ads {
		ad.Pos <<= 32
		storetest.Write(t, s, ad, storetest.Content, storetest.MH(uint64(n)))
	}
	for top, left := range map[int]bool{0: false, 2: true} {
		p, ok, err := load.On(s).PartTo("pub", ads[top].Ad, ads[2].Ad, false)
		if err != nil || !ok || p.Left > 0 != left || len(p.LeftNames) > 0 != left {
			t.Errorf("up to ad %d: %+v, %v, %v; want content off the chain: %v", top, p, ok, err, left)
		}
	}
}

func offChainParts(t *testing.T, s *state.State) []string {
	t.Helper()
	storetest.Must(t, s.Sync())
	st, _, err := roles.On(s).RoleState("pub")
	storetest.Must(t, err)
	return st.OffChainParts
}

// A store reports a name that identifies the content it has from an abandoned branch of a chain. All stores that report the same name must
// have the same content, so the name must change when a store gains content on that branch.
func TestOffChainNameChangesWhenTheBranchGrows(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	l, c := load.On(s), storetest.NewChain("pub", "prov")
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)[0])
	ads := []records.Ad{c.Next("a", "m"), c.Next("b", "m"), c.Next("late", "m"), c.Next("fork", "m")}
	ads[3].Prev = ads[0].Ad
	for n := range ads {
		ads[n].Pos <<= 32
	}
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{ads[2].AdRef}))
	for _, n := range []int{0, 1, 3} {
		storetest.Write(t, s, ads[n], storetest.Content, storetest.MH(uint64(n)))
	}
	name := func() string {
		t.Helper()
		storetest.Must(t, l.NameOffChain("pub"))
		parts := offChainParts(t, s)
		if len(parts) != 1 || parts[0] == "" {
			t.Fatalf("got the parts %q, want one with a name", parts)
		}
		return parts[0]
	}
	first := name()
	if again := name(); again != first {
		t.Errorf("the name has changed from %s to %s, although the content has not", first, again)
	}
	storetest.Write(t, s, ads[2], storetest.Content, storetest.MH(2))
	if name() == first {
		t.Error("the branch has gained an ad, but kept its name")
	}
	storetest.Must(t, storetest.Sound(s))
}

// A former owner processes new ads without storing their content. If the publisher later drops only such ads from its chain, the former
// owner must not report off-chain content (content from an abandoned branch).
func TestOffChainOfAHolderIsLimitedToItsRanges(t *testing.T) {
	for forkAt, want := range map[int]int{0: 1, 1: 0} {
		s := storetest.Open(t, vfs.NewMem())
		r, c := roles.On(s), storetest.NewChain("pub", "prov")
		storetest.Must(t, r.Open([]peer.ID{"pub"}, storetest.Time)[0])
		ads := []records.Ad{c.Next("a", "m"), c.Next("b", "m"), c.Next("skipped", "m"), c.Next("fork", "m")}
		ads[3].Prev = ads[forkAt].Ad
		for n, ad := range ads {
			if n == 2 {
				_, err := r.CloseRoles([]peer.ID{"pub"}, storetest.Time)
				storetest.Must(t, err)
			}
			ad.Pos <<= 32
			storetest.Write(t, s, ad, storetest.Address)
		}
		if got := offChainParts(t, s); len(got) != want {
			t.Errorf("fork after ad %d: got the parts %q, want %d", forkAt, got, want)
		}
	}
}

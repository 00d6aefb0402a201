package load_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// entriesPerAd is the number of multihashes in each ad of a testChain.
const entriesPerAd = 10

// testChain is the chain of the publisher "pub". Ad n has the height n and a context of its own. Element 0 is the zero Ad.
type testChain []records.Ad

func newTestChain(length int) testChain {
	c, ads := storetest.NewChain("pub", "prov"), make(testChain, 1)
	for n := 1; n <= length; n++ {
		ad := c.Next(fmt.Sprint(n), "m")
		ad.Pos = 2<<32 + rows.Position(n) // as in a walk after a takeover
		ads = append(ads, ad)
	}
	return ads
}

func (c testChain) span(after, last int) rows.Range {
	return rows.Range{From: c[after].Ad, To: c[last].Ad}
}

// walk records the ads in the interval (after, last] as pending.
func (c testChain) walk(t *testing.T, s *state.State, after, last int) {
	t.Helper()
	var refs []rows.AdRef
	for n := last; n > after; n-- {
		refs = append(refs, c[n].AdRef)
	}
	storetest.Must(t, chains.On(s).AddScanned("pub", refs, 0, nil))
}

// apply does with each of the given ads what the store asks for.
func (c testChain) apply(t *testing.T, s *state.State, heights ...int) {
	t.Helper()
	for _, n := range heights {
		w, err := apply.Begin(s, c[n])
		storetest.Must(t, err)
		plan, err := w.Plan(records.EffectContent, false)
		storetest.Must(t, err)
		if plan.Effect.Kind == records.EffectContent {
			storetest.Must(t, w.Put(storetest.MHs(uint64(n)*entriesPerAd, entriesPerAd)))
		}
		_, err = w.Commit(plan.Effect)
		storetest.Must(t, err)
	}
}

// found returns the heights of the ads whose content lookups find.
func (c testChain) found(t *testing.T, s *state.State) (heights []int) {
	t.Helper()
	for n := 1; n < len(c); n++ {
		if len(storetest.Found(t, s, storetest.MH(uint64(n)*entriesPerAd))) > 0 {
			heights = append(heights, n)
		}
	}
	return heights
}

// openMember opens a store whose hashes are valid in the other stores of the test.
func openMember(t *testing.T, fs vfs.FS) *state.State {
	t.Helper()
	cfg := storetest.Config(fs)
	cfg.Secret = []byte("the secret that the members share")
	return storetest.OpenWith(t, cfg)
}

func roleOf(t *testing.T, s *state.State) roles.RoleState {
	t.Helper()
	storetest.Must(t, s.Sync(), storetest.Sound(s))
	st, _, err := roles.On(s).RoleState("pub")
	storetest.Must(t, err)
	return st
}

func checkList[T comparable](t *testing.T, what string, got []T, want ...T) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// frozenOwner returns a store that has read ten ads, and has frozen after it had applied ads 1, 2, 5, 6, 9 and 10.
func frozenOwner(t *testing.T, fs vfs.FS, c testChain) *state.State {
	t.Helper()
	s := openMember(t, fs)
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	c.walk(t, s, 0, 10)
	c.apply(t, s, 10, 9, 6, 5, 1, 2)
	storetest.Must(t, roles.On(s).Freeze(storetest.Time))
	c.apply(t, s, 3, 4, 7, 8) // the mark now passes the whole chain
	return s
}

// handOff closes the publisher at one store, and returns a new store that has taken it over.
func handOff(t *testing.T, from *state.State) *state.State {
	t.Helper()
	closed, err := roles.On(from).CloseRoles([]peer.ID{"pub"}, storetest.Time)
	storetest.Must(t, err)
	o := roles.Takeover{
		Publisher: "pub", From: "before", Time: storetest.Time,
		Mark: rows.AdRef{Ad: closed[0].Ad, Pos: 1 << 32}, Height: closed[0].Height, Spans: closed[0].Spans,
	}
	to := openMember(t, vfs.NewMem())
	storetest.Must(t, roles.On(to).TakeOver([]roles.Takeover{o})...)
	return to
}

func TestSuccessorsStoreOnlyWhatIsMissing(t *testing.T) {
	c, fs := newTestChain(12), vfs.NewCrashableMem()
	frozenOwner(t, fs, c)
	first := openMember(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	checkList(t, "spans after a power loss", roleOf(t, first).Spans, c.span(8, 10), c.span(4, 6))

	second := handOff(t, first)
	c.walk(t, second, 2, 11)
	c.apply(t, second, 11, 10, 9, 6, 5, 3, 4)
	checkList(t, "content of the second owner", c.found(t, second), 3, 4, 11)
	st := roleOf(t, second)
	checkList(t, "its ranges", st.Ranges, c.span(2, 4), rows.Range{From: c[6].Ad})
	checkList(t, "its loans", st.Borrowed, c.span(8, 10))

	storetest.Must(t, roles.On(second).Freeze(storetest.Time))
	third := handOff(t, second)
	checkList(t, "ranges of the second owner after the handoff", roleOf(t, second).Ranges, c.span(2, 4))
	c.walk(t, third, 6, 12)
	c.apply(t, third, 12, 11, 10, 9, 8, 7)
	checkList(t, "content of the third owner", c.found(t, third), 7, 8, 12)
	st = roleOf(t, third)
	checkList(t, "its ranges", st.Ranges, c.span(6, 8), rows.Range{From: c[11].Ad})
	checkList(t, "its loans", st.Borrowed)

	// A store must not offer the ads that its checkpoint has passed without their content.
	for _, n := range []int{5, 6} {
		_, whole, err := load.On(second).PartTo("pub", c[n].Ad, c[n].Ad, false)
		_, section, sectionErr := load.On(second).SectionTo("pub", c[n].Ad, c[n].Ad, nil)
		storetest.Must(t, err, sectionErr)
		if whole || section {
			t.Errorf("the second owner offers ad %d, which it has borrowed", n)
		}
	}
}

// loadPart copies the records and postings of a part, as the copy protocol does.
func loadPart(t *testing.T, from, to *state.State, top cid.Cid, part store.ChainPart) {
	t.Helper()
	stored, _, err := load.On(from).RecordsOf(nil, func(_ peer.ID, first, last uint64) bool { return part.Has(first, last) }, 0, 100)
	storetest.Must(t, err)
	loader, err := load.On(to).Loader("copy")
	storetest.Must(t, err)
	ids := make(map[uint64]uint64)
	for _, r := range stored {
		r.Top = top
		local, err := loader.Add([]store.LoadRecord{r.LoadRecord})
		storetest.Must(t, err)
		ids[r.IDs[0]] = local[0]
	}
	var all []postings.Posting
	for next, more := (postings.Hash{}), true; more; more = next != (postings.Hash{}) {
		all, next, err = load.On(from).PostingsFrom(t.Context(), all, next, 1<<20, 0, func(id uint64) bool { return ids[id] != 0 })
		storetest.Must(t, err)
	}
	for i := range all {
		all[i].ID = ids[all[i].ID]
	}
	storetest.Must(t, loader.Put(all, nil), loader.End())
}

// fill copies the section of a store that ends at top into a holder, and returns the ad that precedes it.
func fill(t *testing.T, from, to *state.State, top cid.Cid, stops ...cid.Cid) cid.Cid {
	t.Helper()
	storetest.Must(t, load.On(to).RequestFill("pub", store.FillRequest{Top: top, Stops: stops}))
	part, ok, err := load.On(from).SectionTo("pub", top, top, stops)
	if err != nil || !ok {
		t.Fatalf("the source has no section that ends at %s: %v", top, err)
	}
	finishCopy(t, from, to, top, part)
	return part.From
}

// finishCopy copies a part with its ledger, and ends the request for it.
func finishCopy(t *testing.T, from, to *state.State, top cid.Cid, part store.ChainPart) {
	t.Helper()
	loadPart(t, from, to, top, part)
	ledger, _, err := load.On(from).LedgerOf(nil, func(_ peer.ID, pos uint64) bool { return part.HasAd(pos) }, nil, 100)
	storetest.Must(t, err, load.On(to).AddLedger(ledger), load.On(to).Filled("pub", top, part, cid.Undef, 0))
}

// newHolder returns an empty store that follows the chain from where another one has got to.
func newHolder(t *testing.T, other *state.State) *state.State {
	t.Helper()
	point, _, err := load.On(other).ReadPoint("pub")
	s := openMember(t, vfs.NewMem())
	storetest.Must(t, err, load.On(s).Hold("pub", point, nil, storetest.Time))
	return s
}

// completeOwner returns a store that has applied the whole chain.
func completeOwner(t *testing.T, c testChain) *state.State {
	t.Helper()
	s := openMember(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	c.walk(t, s, 0, len(c)-1)
	for n := 1; n < len(c); n++ {
		c.apply(t, s, n)
	}
	return s
}

func TestHolderGetsOnlyTheRequestedRange(t *testing.T) {
	c := newTestChain(10)
	source := completeOwner(t, c)
	holder := newHolder(t, source)
	fill(t, source, holder, c[7].Ad, c[1].Ad, c[4].Ad, c[9].Ad)
	checkList(t, "content", c.found(t, holder), 5, 6, 7)
	checkList(t, "spans", roleOf(t, holder).Spans, c.span(4, 7))

	fill(t, frozenOwner(t, vfs.NewMem(), c), holder, c[10].Ad, c[4].Ad)
	checkList(t, "content after a copy of a span", c.found(t, holder), 5, 6, 7, 9, 10)

	next := newHolder(t, source)
	fill(t, holder, next, c[7].Ad, c[4].Ad)
	checkList(t, "content after a copy of a copy", c.found(t, next), 5, 6, 7)
}

func TestRangeIsCutToFit(t *testing.T) {
	c, proceed := newTestChain(10), func() error { return nil }
	source := completeOwner(t, c)
	part, _, err := load.On(source).SectionTo("pub", c[9].Ad, c[9].Ad, nil)
	storetest.Must(t, err)
	counts, err := load.On(source).Count(map[peer.ID]store.ChainPart{"pub": part}, proceed)
	if err != nil || counts["pub"] != 9*entriesPerAd {
		t.Errorf("got a count of %d and error %v, want %d", counts["pub"], err, 9*entriesPerAd)
	}
	if cut, err := load.On(source).Cut("pub", part, entriesPerAd-1, proceed); err != nil || cut.Defined() {
		t.Errorf("with room for less than one ad, got the cut %s and error %v, want neither", cut, err)
	}
	cut, err := load.On(source).Cut("pub", part, 3*entriesPerAd+5, proceed)
	storetest.Must(t, err)

	small, other := newHolder(t, source), newHolder(t, source)
	fill(t, source, other, fill(t, source, small, c[9].Ad, cut))
	checkList(t, "content of the first holder", c.found(t, small), 7, 8, 9)
	checkList(t, "content of the second holder", c.found(t, other), 1, 2, 3, 4, 5, 6)
}

func TestOnlyAnUnfinishedCopyIsDeleted(t *testing.T) {
	c := newTestChain(10)
	source := completeOwner(t, c)
	holder := newHolder(t, source)
	fill(t, source, holder, c[8].Ad, c[6].Ad)
	finished := store.UnfinishedCopy{Publisher: "pub", Top: c[8].Ad, Pos: uint64(holder.Known("pub").Assignment.Spans[0].Last)}

	storetest.Must(t, load.On(holder).RequestFill("pub", store.FillRequest{Top: c[3].Ad}))
	unfinished := store.UnfinishedCopy{Publisher: "pub", Top: c[3].Ad, Pos: uint64(holder.Known("pub").Requests.Fill.Top.Pos)}
	part, _, err := load.On(source).SectionTo("pub", c[3].Ad, c[3].Ad, nil)
	storetest.Must(t, err)
	loadPart(t, source, holder, c[3].Ad, part)
	storetest.Must(t, load.On(holder).CancelFill("pub", c[3].Ad))
	for _, u := range []store.UnfinishedCopy{finished, unfinished} {
		storetest.Must(t, load.On(holder).DropUnfinished(t.Context(), []store.UnfinishedCopy{u}))
	}
	checkList(t, "content", c.found(t, holder), 7, 8)

	fill(t, source, holder, c[3].Ad)
	checkList(t, "content after another attempt", c.found(t, holder), 1, 2, 3, 7, 8)
}

func TestRangeFromBeforeAResetIsCopied(t *testing.T) {
	c := newTestChain(10)
	source := completeOwner(t, c)
	_, err := roles.On(source).CloseRoles([]peer.ID{"pub"}, storetest.Time)
	storetest.Must(t, err)
	// An offer without a checkpoint resets the progress, and the next walk gives the ads new positions.
	storetest.Must(t, roles.On(source).TakeOver([]roles.Takeover{{Publisher: "pub", From: "other", Time: storetest.Time}})...)
	for n := 1; n < len(c); n++ {
		c[n].Pos += 4 << 32
	}
	c.walk(t, source, 0, 10)

	holder := newHolder(t, completeOwner(t, newTestChain(10)))
	fill(t, source, holder, c[10].Ad, c[7].Ad)
	checkIncludes(t, c.found(t, holder), 8, 9, 10)
}

func TestRangeWithinABackfillIsCopied(t *testing.T) {
	c := newTestChain(10)
	lender, owner := completeOwner(t, c), openMember(t, vfs.NewMem())
	offer := roles.Takeover{Publisher: "pub", From: "lender", Time: storetest.Time, Spans: []rows.Range{c.span(0, 6)}}
	storetest.Must(t, roles.On(owner).TakeOver([]roles.Takeover{offer})...)
	c.walk(t, owner, 0, 10)
	c.apply(t, owner, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	checkList(t, "content before the backfill", c.found(t, owner), 7, 8, 9, 10)

	storetest.Must(t, load.On(owner).BackfillByCopy([]peer.ID{"pub"})...)
	part, _, err := load.On(lender).PartTo("pub", c[6].Ad, c[10].Ad, false)
	storetest.Must(t, err)
	finishCopy(t, lender, owner, c[6].Ad, part)
	checkList(t, "ranges after the backfill", roleOf(t, owner).Ranges, c.span(0, 6), rows.Range{From: c[6].Ad})

	holder := newHolder(t, lender)
	fill(t, owner, holder, c[3].Ad, c[1].Ad)
	checkIncludes(t, c.found(t, holder), 2, 3)
}

// checkIncludes checks that a copy has brought at least the content of some ads.
func checkIncludes(t *testing.T, found []int, want ...int) {
	t.Helper()
	if slices.ContainsFunc(want, func(n int) bool { return !slices.Contains(found, n) }) {
		t.Errorf("got the content of ads %v, want at least %v", found, want)
	}
}

// ownerWithoutHeights returns a store that has taken over at ad 2 without knowing its height, as after a skipped gap, and has applied ads
// 3 to 10.
func ownerWithoutHeights(t *testing.T, c testChain) *state.State {
	t.Helper()
	s := openMember(t, vfs.NewMem())
	takeover := roles.Takeover{Publisher: "pub", From: "before", Time: storetest.Time, Mark: rows.AdRef{Ad: c[2].Ad, Pos: 1 << 32}}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{takeover})...)
	c.walk(t, s, 2, 10)
	c.apply(t, s, 3, 4, 5, 6, 7, 8, 9, 10)
	return s
}

func TestRangeWithoutHeightsIsCopiedExactly(t *testing.T) {
	c := newTestChain(10)
	source := ownerWithoutHeights(t, c)
	holder := newHolder(t, source)
	fill(t, source, holder, c[7].Ad, c[4].Ad)
	checkList(t, "content", c.found(t, holder), 5, 6, 7)
}

func TestRangeIsCutAndCopiedExactlyAlthoughAnotherStoreCannotFetchAnAd(t *testing.T) {
	c := newTestChain(10)
	source := ownerWithoutHeights(t, c)
	_, err := load.On(source).NameUnserved("pub", [][]byte{load.On(source).LedgerKey(c[6].Ad)})
	storetest.Must(t, err)
	part, _, err := load.On(source).SectionTo("pub", c[7].Ad, c[7].Ad, nil)
	storetest.Must(t, err)
	cut, err := load.On(source).Cut("pub", part, 3*entriesPerAd, func() error { return nil })
	if err != nil || !cut.Defined() {
		t.Fatalf("got the cut %s and error %v, want a cut", cut, err)
	}
	holder := newHolder(t, source)
	fill(t, source, holder, c[7].Ad, cut)
	checkList(t, "content", c.found(t, holder), 5, 6, 7)
}

// A backfill that copies an empty range would request the same ad again, and never end.
func TestSpanDoesNotOfferTheAdBeforeIt(t *testing.T) {
	c := newTestChain(10)
	owner := completeOwner(t, c)
	first, second := newHolder(t, owner), newHolder(t, owner)
	fill(t, owner, first, c[8].Ad)
	fill(t, first, second, c[8].Ad, c[4].Ad)
	checkList(t, "spans of the second holder", roleOf(t, second).Spans, c.span(4, 8))

	part, ok, err := load.On(second).SectionTo("pub", c[4].Ad, c[4].Ad, nil)
	if ok || err != nil {
		t.Errorf("got a part from %s to %s and the error %v, want neither", part.From, c[4].Ad, err)
	}
}

package roles_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestAssignments(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	mark := storetest.Link(7, 6)
	a := roles.Assignment{Publisher: "pub", Continued: "frozen-indexer", Time: storetest.Time}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{
		Publisher: a.Publisher, From: a.Continued, Time: a.Time, Mark: mark,
		Providers: []records.Provider{{ID: "prov", Publisher: "pub", Addrs: []string{"/dns/x"}, LastAdTime: storetest.Time}},
	}})...)
	storetest.Must(t, roles.On(s).Assign(roles.Assignment{Publisher: "other", Time: storetest.Time}))
	storetest.Must(t, roles.On(s).Unassign("other"))
	for name, s := range map[string]*state.State{"now": s, "after power loss": storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))} {
		if got := roles.On(s).Assignments(); len(got) != 1 || got[0].Publisher != a.Publisher || got[0].Continued != a.Continued || !got[0].Time.Equal(a.Time) {
			t.Errorf("%s: assignments %v", name, got)
		}
		if p := chains.On(s).DurableProgress("pub"); p.Mark != mark {
			t.Errorf("%s: mark %v", name, p.Mark)
		}
		if p, ok, err := records.On(s).Provider("prov"); !ok || err != nil || len(p.Addrs) != 1 {
			t.Errorf("%s: provider %+v %v %v", name, p, ok, err)
		}
		if got := chains.On(s).Publishers(); !slices.Equal(got, []peer.ID{"pub"}) {
			t.Errorf("%s: publishers %v", name, got)
		}
	}
}

func closeOne(t *testing.T, s *state.State, pub peer.ID) roles.Closed {
	t.Helper()
	closed, err := roles.On(s).CloseRoles([]peer.ID{pub}, storetest.Time)
	if err != nil || len(closed) != 1 || closed[0].Err != nil {
		t.Fatalf("close: %+v, %v", closed, err)
	}
	return closed[0]
}

func openOne(t *testing.T, s *state.State, pub peer.ID) {
	t.Helper()
	storetest.Must(t, roles.On(s).Open([]peer.ID{pub}, storetest.Time)[0])
}

func wantRole(t *testing.T, s *state.State, pub peer.ID, role rows.Role, ranges ...rows.Range) roles.RoleState {
	t.Helper()
	st, ok, err := roles.On(s).RoleState(pub)
	if err != nil || !ok || st.Role != role || !slices.Equal(st.Ranges, ranges) {
		t.Fatalf("role %d, ranges %v (%v, %v); want %d, %v", st.Role, st.Ranges, ok, err, role, ranges)
	}
	storetest.Must(t, storetest.Sound(s))
	return st
}

// TestClosingIsAtomicWithCheckpoint covers CloseRoles, which turns a publisher's owner into a holder (a former owner). When it returns, the
// new role, the end of the stored range of ads and FrozenAt must all be durable. Afterwards the checkpoint may advance, but the end of the
// range must not. Closing the publisher again must return the same result.
func TestClosingIsAtomicWithCheckpoint(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	first := c.Next("a", "m")
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	last := c.Next("b", "m")
	storetest.Write(t, s, last, storetest.Content, storetest.MH(2))
	gap := c.Next("c", "m")
	above := c.Next("d", "m")
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{above.AdRef, gap.AdRef}))
	u := storetest.Content
	u.Provider = &records.ProviderUpdate{Addrs: []string{"/ip4/127.0.0.1"}}
	storetest.Write(t, s, above, u, storetest.MH(4))
	if _, err := roles.On(s).CloseRoles([]peer.ID{"stranger"}, storetest.Time); err != nil {
		t.Fatal(err)
	}
	got := closeOne(t, s, "pub")
	if got.Ad != last.Ad || got.Height != 2 {
		t.Fatalf("closed at %+v, want %v, height 2", got, last.Ad)
	}
	crashed := storetest.AfterPowerLoss(t, fs)
	for _, s := range []*state.State{s, crashed} {
		if st := wantRole(t, s, "pub", rows.RoleHolder, rows.Range{To: last.Ad}); !slices.Equal(st.Also(), []cid.Cid{above.Ad}) {
			t.Errorf("content after the range: %v, want that of %v", st.Also(), above.Ad)
		}
		if p, ok, err := records.On(s).Provider("prov"); err != nil || !ok || p.FrozenAt != last.Ad {
			t.Errorf("frozen at %v, %v; want %v", p.FrozenAt, err, last.Ad)
		}
		if roles.On(s).Takes("pub") || !roles.On(s).Takes("other") || s.Frozen.Load() {
			t.Error("content of the publisher is taken, or that of no other")
		}
		storetest.Write(t, s, gap, storetest.Skipped)
		storetest.Write(t, s, c.Next("e", "m"), storetest.Skipped)
		c.Last = above.AdRef
		if again := closeOne(t, s, "pub"); again.Stand != got.Stand {
			t.Errorf("closed again at %+v, want %+v", again, got)
		}
		st := wantRole(t, s, "pub", rows.RoleHolder, rows.Range{To: last.Ad})
		storetest.Must(t, s.Sync())
		if st, _, _ = roles.On(s).RoleState("pub"); st.Pos <= got.Pos {
			t.Errorf("mark %d stays at that of the closing", st.Pos)
		}
	}
	closed, err := roles.On(s).CloseRoles([]peer.ID{"stranger"}, storetest.Time)
	if err != nil || !errors.Is(closed[0].Err, engine.ErrNotFound) {
		t.Errorf("close of a publisher that is not owned: %+v, %v", closed, err)
	}
}

// TestContentAboveTheFreezeIsReported covers content from ads that are newer than the checkpoint at which the store froze. The store must
// still report that content after the checkpoint has passed it, the publisher has been closed, and the store has been reopened.
func TestContentAboveTheFreezeIsReported(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	first := c.Next("a", "m")
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	gap, above := c.Next("b", "m"), c.Next("c", "m")
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{above.AdRef, gap.AdRef}))
	storetest.Write(t, s, above, storetest.Content, storetest.MH(3))
	storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{}); st.Ad != first.Ad || st.Height != 1 || !st.Unsure {
		t.Errorf("frozen at %+v; want the first ad, and something unsure above", st)
	}
	storetest.Write(t, s, gap, storetest.Skipped)
	storetest.Must(t, s.Sync())
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{}); st.Ad != first.Ad || st.Height != 1 || st.Top != 3 || st.Unsure {
		t.Errorf("frozen at %+v; want the first ad, and three ads to make up for", st)
	}
	for _, s := range []*state.State{storetest.AfterPowerLoss(t, fs), s} {
		if got := closeOne(t, s, "pub"); got.Ad != first.Ad {
			t.Errorf("closed at %v, want %v", got.Ad, first.Ad)
		}
		if st := wantRole(t, s, "pub", rows.RoleHolder, rows.Range{To: first.Ad}); !slices.Equal(st.Also(), []cid.Cid{above.Ad}) {
			t.Errorf("content after the range: %v, want that of %v", st.Also(), above.Ad)
		}
	}
}

// A former owner keeps reading the chain after it has applied two ads out of order. It must report the height of the newer one, and not
// count the skipped ads as its content.
func TestContentAboveTheHandoffHasAnEnd(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	second, third, fourth := c.Next("b", "m"), c.Next("c", "m"), c.Next("d", "m")
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{fourth.AdRef, third.AdRef, second.AdRef}))
	storetest.Write(t, s, third, storetest.Content, storetest.MH(3))
	storetest.Write(t, s, fourth, storetest.Content, storetest.MH(4))
	closeOne(t, s, "pub")
	check := func(when string, height, above uint64) {
		t.Helper()
		storetest.Must(t, s.Sync())
		st, _, err := roles.On(s).RoleState("pub")
		if err != nil || st.AlsoHeight != height || st.AppliedAbove != above {
			t.Errorf("%s: AlsoHeight %d, AppliedAbove %d, %v; want %d and %d", when, st.AlsoHeight, st.AppliedAbove, err, height, above)
		}
	}
	check("before the checkpoint reaches the content", 0, 2)

	storetest.Write(t, s, second, storetest.Skipped)
	storetest.Write(t, s, c.Next("e", "m"), storetest.Skipped)
	sixth, seventh := c.Next("f", "m"), c.Next("g", "m")
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{seventh.AdRef, sixth.AdRef}))
	storetest.Write(t, s, seventh, storetest.Skipped)
	check("after the checkpoint has passed it", 4, 0)
}

// TestClosingRejectsLaterPuts checks that the store rejects a publisher's writes after CloseRoles, even from a writer that began earlier.
// Other publishers must not be affected.
func TestClosingRejectsLaterPuts(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c, other := storetest.NewChain("pub", "prov"), storetest.NewChain("other", "else")
	openOne(t, s, "pub")
	w, err := apply.Begin(s, c.Next("a", "m"))
	storetest.Must(t, err, w.Put([]multihash.Multihash{storetest.MH(1)}))
	if got := closeOne(t, s, "pub"); got.Ad.Defined() {
		t.Errorf("closed at %v, nothing was done", got)
	}
	wantRole(t, s, "pub", rows.RoleHolder)
	if err := w.Put([]multihash.Multihash{storetest.MH(2)}); !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("put after closing: %v", err)
	}
	if _, err := storetest.TryWrite(s, c.Next("b", "m"), storetest.Content, storetest.MH(3)); !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("put of a new ad: %v", err)
	}
	storetest.Write(t, s, other.Next("a", "m"), storetest.Content, storetest.MH(4))
	openOne(t, s, "pub")
	wantRole(t, s, "pub", rows.RoleOwner, rows.Range{})
	storetest.Must(t, w.Put([]multihash.Multihash{storetest.MH(2)}))
}

// TestReopenedPublisherReportsClosingUntilCaughtUp closes a publisher and reopens it. Until the skipped ads are applied, the store
// must report the ad at which the publisher was closed. Closing the publisher again during that time must return the same ad.
func TestReopenedPublisherReportsClosingUntilCaughtUp(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	first := c.Next("a", "m")
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	closeOne(t, s, "pub")
	lost := c.Next("b", "m")
	storetest.Write(t, s, lost, storetest.Skipped)
	for range 2 {
		openOne(t, s, "pub")
		storetest.Must(t, s.Sync())
		if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: first.Ad}, rows.Range{From: first.Ad}); st.Ad != first.Ad || st.Height != 1 || !st.Behind {
			t.Errorf("stands at %+v, want %v", st.Stand, first.Ad)
		}
		wish, ok, err := chains.On(s).Revisit("pub")
		if err != nil || !ok || !wish.Skipped || wish.Floor.Ad != first.Ad {
			t.Fatalf("wish %+v, %v, %v", wish, ok, err)
		}
		if got := closeOne(t, s, "pub"); got.Ad != first.Ad {
			t.Errorf("closed at %+v, want %v", got, first.Ad)
		}
	}
	openOne(t, s, "pub")
	wish, _, err := chains.On(s).Revisit("pub")
	storetest.Must(t, err, chains.On(s).AddAgain("pub", []rows.AdRef{lost.AdRef}, true), chains.On(s).RevisitWalked("pub", wish.Number))
	if _, ok, err := chains.On(s).Revisit("pub"); !ok || err != nil {
		t.Error("the wish has ended before the ad was applied")
	}
	storetest.Write(t, s, lost, storetest.Content, storetest.MH(2))
	storetest.Must(t, s.Sync())
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: first.Ad}, rows.Range{From: first.Ad}); st.Ad != lost.Ad || st.Height != 2 || st.Behind || st.Multihashes != 2 {
		t.Errorf("state %+v", st)
	}
	if _, ok, err := chains.On(s).Revisit("pub"); ok || err != nil {
		t.Errorf("something is wished still: %v", err)
	}
}

// TestReopenedPublisherDoesNotCountSkippedAdsBeyondAGap skips an ad while an older one is pending, so the checkpoint does not move.
// If the ad counted as applied, lookups would do without the replica that really has its content.
func TestReopenedPublisherDoesNotCountSkippedAdsBeyondAGap(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	first := c.Next("a", "m")
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	closeOne(t, s, "pub")
	gap, above := c.Next("b", "m"), c.Next("c", "m")
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{above.AdRef, gap.AdRef}))
	storetest.Write(t, s, above, storetest.Skipped)
	wantApplied := func(when string, want uint64) {
		t.Helper()
		storetest.Must(t, s.Sync())
		st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: first.Ad}, rows.Range{From: first.Ad})
		if st.AppliedAbove != want || st.Behind || st.Unordered != (want == 0) {
			t.Errorf("%s: got %+v, want exactly %d applied ads above the checkpoint", when, st, want)
		}
	}
	openOne(t, s, "pub")
	wantApplied("after reopening", 0)
	storetest.Must(t, chains.On(s).AddAgain("pub", []rows.AdRef{above.AdRef}, true))
	wantApplied("while the ad is queued", 0)
	storetest.Write(t, s, above, storetest.Content, storetest.MH(2))
	wantApplied("after the ad is applied", 1)
}

// TestHolderWithoutCheckpointAppearsFrozen closes a publisher before its first checkpoint. The provider's record must show that ads are
// skipped, or the pool would report them as indexed.
func TestHolderWithoutCheckpointAppearsFrozen(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	gap, above := c.Next("a", "m"), c.Next("b", "m")
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{above.AdRef, gap.AdRef}))
	content := storetest.Content
	content.Provider = &records.ProviderUpdate{Addrs: []string{"/ip4/127.0.0.1"}}
	storetest.Write(t, s, above, content, storetest.MH(1))
	closeOne(t, s, "pub")
	storetest.Write(t, s, gap, storetest.Skipped)
	if p, ok, err := records.On(s).Provider("prov"); err != nil || !ok || p.FrozenAt.Defined() || p.FrozenAtTime.IsZero() {
		t.Errorf("got %+v, %v, %v; want a time of freezing and no ad", p, ok, err)
	}
}

// TestUnfreezeReprocessesSkippedAds checks that Unfreeze schedules the skipped ads for reprocessing, except for closed publishers.
func TestUnfreezeReprocessesSkippedAds(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	kept, gone := storetest.NewChain("kept", "p"), storetest.NewChain("gone", "q")
	var at rows.AdRef
	for _, c := range []*storetest.Chain{kept, gone} {
		openOne(t, s, c.Publisher)
		ad := c.Next("a", "m")
		storetest.Write(t, s, ad, storetest.Content, storetest.MH(1))
		at = ad.AdRef
	}
	storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
	for _, c := range []*storetest.Chain{kept, gone} {
		storetest.Write(t, s, c.Next("b", "m"), storetest.Skipped)
		storetest.Must(t, s.Sync())
		if st := wantRole(t, s, c.Publisher, rows.RoleOwner, rows.Range{}); st.Height != 1 || st.Top != 0 || st.Unsure {
			t.Errorf("frozen at %+v, want what was there when the latch fell, although the mark goes on", st)
		}
	}
	if got := closeOne(t, s, "gone"); got.Ad != at.Ad || got.Pos != at.Pos || got.Height != 1 {
		t.Errorf("closed at %+v, want the mark of the freeze", got)
	}
	if err := roles.On(s).Open([]peer.ID{"gone"}, storetest.Time)[0]; !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("open while frozen: %v", err)
	}
	storetest.Must(t, roles.On(s).Unfreeze())
	if ids, err := chains.On(s).Revisits(); err != nil || !slices.Equal(ids, []peer.ID{"kept"}) {
		t.Errorf("looked at again: %v, %v", ids, err)
	}
	wantRole(t, s, "gone", rows.RoleHolder, rows.Range{To: at.Ad})
}

// TestTakeoverIsAtomic checks that TakeOver is atomic, durable and idempotent. It must store the owner role, the range of ads, the
// checkpoint, the height and the providers together.
func TestTakeoverIsAtomic(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	mark := rows.AdRef{Ad: storetest.CID(7), Pos: 1 << 32}
	o := roles.Takeover{Publisher: "pub", From: "source", Time: storetest.Time, Mark: mark, Height: 41,
		Providers: []records.Provider{{ID: "one", Publisher: "pub", Addrs: []string{"/a"}}, {ID: "two", Publisher: "pub"}}}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{o})[0])
	s = storetest.AfterPowerLoss(t, fs)
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{o})[0])
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{From: mark.Ad}); st.Ad != mark.Ad || st.Height != 41 || st.Continued != "source" {
		t.Errorf("state %+v", st)
	}
	for _, id := range []peer.ID{"one", "two"} {
		if _, ok, err := records.On(s).Provider(id); !ok || err != nil {
			t.Errorf("provider %s: %v, %v", id, ok, err)
		}
	}
	storetest.Must(t, storetest.Sound(s))
}

// TestContentThatCommit50c7eecLeftOutIsFetched covers a store from an older release, in which a takeover could leave the content of
// some ads only on the previous owner. Until the store has fetched that content, it must report a checkpoint below those ads, even
// across a freeze.
func TestContentThatCommit50c7eecLeftOutIsFetched(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	mark := rows.AdRef{Ad: storetest.CID(7), Pos: 1 << 32}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "source", Time: storetest.Time, Mark: mark, Height: 3}})[0])
	ad := func(n uint64) records.Ad {
		return records.Ad{AdRef: rows.AdRef{Ad: storetest.CID(n), Prev: storetest.CID(n - 1), Pos: mark.Pos + rows.Position(n-7)}, Publisher: "pub", Provider: "prov", ContextID: []byte{byte(n)}, Metadata: []byte("m")}
	}
	passed, waiting := ad(8), ad(9)
	_, err := s.Update(func(tx *state.Tx) error {
		a := tx.Publisher("pub").Assignment
		a.Lacks = []rows.Lack{{From: "source", Ads: []cid.Cid{passed.Ad, waiting.Ad}}}
		return tx.Assign(a)
	})
	storetest.Must(t, err)
	storetest.Must(t, chains.On(s).SetMark("pub", passed.AdRef), chains.On(s).AddPending("pub", []rows.AdRef{waiting.AdRef}), storetest.Sound(s), s.Close())

	s = storetest.Open(t, fs)
	storetest.Must(t, roles.FetchLacking(s), roles.FetchLacking(s), storetest.Sound(s))
	wantStand := func(want rows.AdRef) {
		t.Helper()
		if st, ok, err := roles.On(s).RoleState("pub"); err != nil || !ok || st.Ad != want.Ad {
			t.Errorf("stands at %v, %v, %v; want %v", st.Stand, ok, err, want.Ad)
		}
	}
	request, ok, err := chains.On(s).Revisit("pub")
	if err != nil || !ok || !slices.Equal(request.Ads, []cid.Cid{passed.Ad, waiting.Ad}) {
		t.Errorf("requested: %v, %v, %v", request.Ads, ok, err)
	}
	storetest.Must(t, s.Sync())
	wantStand(mark)
	storetest.Write(t, s, waiting, storetest.Content, storetest.MH(9))

	storetest.Must(t, chains.On(s).AddAgain("pub", []rows.AdRef{passed.AdRef}, true), chains.On(s).RevisitWalked("pub", request.Number), roles.On(s).FreezeFor(storetest.Time, ""))
	storetest.Write(t, s, passed, storetest.Skipped)
	storetest.Must(t, s.Sync())
	wantStand(mark)
	storetest.Must(t, roles.On(s).Unfreeze())
	wantStand(mark)
	request, _, err = chains.On(s).Revisit("pub")
	storetest.Must(t, err, chains.On(s).AddAgain("pub", []rows.AdRef{passed.AdRef}, true), chains.On(s).RevisitWalked("pub", request.Number))
	storetest.Write(t, s, passed, storetest.Content, storetest.MH(8))
	storetest.Must(t, s.Sync())
	wantStand(waiting.AdRef)
}

// TestTakeoverAtUnknownAdDiscardsAdStates checks that a takeover at an unknown ad discards the known ad states, so that no
// later ad is skipped as already seen. The stored content is kept.
func TestTakeoverAtUnknownAdDiscardsAdStates(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	old := c.Next("a", "m")
	storetest.Write(t, s, old, storetest.Content, storetest.MH(1))
	closed := closeOne(t, s, "pub")
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "x", Mark: rows.AdRef{Ad: storetest.CID(77), Pos: 1 << 32}, Height: 5}})[0])
	storetest.Must(t, s.Sync())
	wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: closed.Ad}, rows.Range{From: storetest.CID(77)})
	if _, known, err := chains.On(s).AdState(old.Ad); known || err != nil {
		t.Errorf("an ad of before is known: %v", err)
	}
	if got := storetest.Found(t, s, storetest.MH(1)); got["a"] != "m" {
		t.Error("what was held is gone")
	}
	top, err := chains.On(s).Top("pub")
	if p := chains.On(s).Progress("pub"); err != nil || p.Mark.Ad != storetest.CID(77) || p.Mark.Pos <= old.Pos || top != p.Mark.Pos {
		t.Errorf("mark %v, top %d, %v", p.Mark, top, err)
	}
}

// TestBackfillCompletesRanges checks that the store reports having the complete chain only after every ad of the backfill is applied.
func TestBackfillCompletesRanges(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	mark := rows.AdRef{Ad: storetest.CID(7), Pos: 1 << 32}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "source", Mark: mark, Height: 3}})[0])
	storetest.Must(t, roles.On(s).Backfill("pub"), roles.On(s).Backfill("pub"))
	if err := roles.On(s).Backfill("other"); !errors.Is(err, engine.ErrNotFound) {
		t.Errorf("backfill of a publisher that is not owned: %v", err)
	}
	wish, ok, err := chains.On(s).Revisit("pub")
	if err != nil || !ok || !wish.Fill || wish.Top.Ad != mark.Ad || wish.Top.Pos != mark.Pos {
		t.Fatalf("wish %+v, %v, %v", wish, ok, err)
	}
	old := []rows.AdRef{{Ad: storetest.CID(6), Prev: storetest.CID(5), Pos: mark.Pos - 1}, {Ad: storetest.CID(5), Pos: mark.Pos - 2}}
	storetest.Must(t, chains.On(s).AddAgain("pub", old, true), chains.On(s).RevisitWalked("pub", wish.Number))
	for n, ref := range old {
		if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{From: mark.Ad}); !st.Filling {
			t.Errorf("not filling after %d of %d", n, len(old))
		}
		storetest.Write(t, s, records.Ad{AdRef: ref, Publisher: "pub", Provider: "prov", ContextID: []byte{byte(n)}, Metadata: []byte("m")}, storetest.Content, storetest.MH(uint64(n)))
		storetest.Must(t, s.Sync())
	}
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: mark.Ad}, rows.Range{From: mark.Ad}); st.Filling || st.Height != 3 {
		t.Errorf("state %+v", st)
	}
}

// TestBackfillClosesTheGapBetweenRanges checks that a backfill requests exactly the missing ads that precede the newest stored range.
func TestBackfillClosesTheGapBetweenRanges(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	first := c.Next("a", "m")
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	closeOne(t, s, "pub")
	gap := c.Next("b", "m")
	storetest.Write(t, s, gap, storetest.Skipped)
	last := c.Next("c", "m")
	storetest.Write(t, s, last, storetest.Skipped)
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "x", Mark: last.AdRef, Height: 3}})[0])
	wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: first.Ad}, rows.Range{From: last.Ad})
	storetest.Must(t, roles.On(s).Backfill("pub"))
	wish, ok, err := chains.On(s).Revisit("pub")
	if err != nil || !ok || !wish.Fill || wish.Top.Ad != last.Ad || wish.Top.Pos != last.Pos {
		t.Fatalf("wish %+v, %v, %v", wish, ok, err)
	}
	storetest.Must(t, chains.On(s).AddAgain("pub", []rows.AdRef{last.AdRef, gap.AdRef}, true), chains.On(s).RevisitWalked("pub", wish.Number))
	storetest.Write(t, s, gap, storetest.Content, storetest.MH(2))
	storetest.Write(t, s, last, storetest.Content, storetest.MH(3))
	storetest.Must(t, s.Sync())
	wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: last.Ad}, rows.Range{From: last.Ad})
}

// TestReopenedPublisherKeepsWhereItWasClosed closes and reopens a publisher several times. The stored ranges of ads must stay split at each
// ad where the publisher was closed, because another indexer may have continued from that ad and may return later.
func TestReopenedPublisherKeepsWhereItWasClosed(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	var ads []records.Ad
	for n := range 3 {
		ads = append(ads, c.Next(string(rune('a'+n)), "m"))
		storetest.Write(t, s, ads[n], storetest.Content, storetest.MH(uint64(n)))
		storetest.Must(t, s.Sync())
		if n < 2 {
			closeOne(t, s, "pub")
			openOne(t, s, "pub")
			closeOne(t, s, "pub") // closes the publisher again, with no new ads since it was reopened
			openOne(t, s, "pub")
		}
	}
	seams := []rows.Range{{To: ads[0].Ad}, {From: ads[0].Ad, To: ads[1].Ad}, {From: ads[1].Ad}}
	wantRole(t, s, "pub", rows.RoleOwner, seams...)
	storetest.Must(t, roles.On(s).Backfill("pub"))
	if _, ok, err := chains.On(s).Revisit("pub"); ok || err != nil {
		t.Errorf("something is fetched although all is held: %v", err)
	}
}

// TestBackfillStartsBelowContiguousRanges checks that a backfill starts below all adjoining ranges. Closing and reopening a
// publisher must not cause stored content to be fetched again.
func TestBackfillStartsBelowContiguousRanges(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	mark := rows.AdRef{Ad: storetest.CID(7), Pos: 1 << 32}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "source", Mark: mark, Height: 3}})[0])
	ref := rows.AdRef{Ad: storetest.CID(8), Prev: mark.Ad, Pos: mark.Pos + 1}
	storetest.Write(t, s, records.Ad{AdRef: ref, Publisher: "pub", Provider: "prov", ContextID: []byte("a"), Metadata: []byte("m")}, storetest.Content, storetest.MH(8))
	storetest.Must(t, s.Sync())
	closeOne(t, s, "pub")
	openOne(t, s, "pub")
	wantRole(t, s, "pub", rows.RoleOwner, rows.Range{From: mark.Ad, To: ref.Ad}, rows.Range{From: ref.Ad})
	storetest.Must(t, roles.On(s).Backfill("pub"))
	wish, ok, err := chains.On(s).Revisit("pub")
	if err != nil || !ok || wish.Top.Ad != mark.Ad || wish.Top.Pos != mark.Pos {
		t.Fatalf("wish %+v, %v, %v", wish, ok, err)
	}
	storetest.Must(t, chains.On(s).AddAgain("pub", []rows.AdRef{mark}, true), chains.On(s).RevisitWalked("pub", wish.Number))
	storetest.Write(t, s, records.Ad{AdRef: mark, Publisher: "pub", Provider: "prov", ContextID: []byte("b"), Metadata: []byte("m")}, storetest.Content, storetest.MH(7))
	storetest.Must(t, s.Sync())
	wantRole(t, s, "pub", rows.RoleOwner, rows.Range{To: mark.Ad}, rows.Range{From: mark.Ad, To: ref.Ad}, rows.Range{From: ref.Ad})
}

// TestBackfillRestartsAfterFreeze checks that a freeze restarts a backfill, so that skipped ads do not count as backfilled.
func TestBackfillRestartsAfterFreeze(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	mark := rows.AdRef{Ad: storetest.CID(7), Pos: 1 << 32}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "x", Mark: mark}})[0], roles.On(s).Backfill("pub"))
	wish, _, err := chains.On(s).Revisit("pub")
	storetest.Must(t, err, chains.On(s).AddAgain("pub", []rows.AdRef{mark}, true), chains.On(s).RevisitWalked("pub", wish.Number), roles.On(s).FreezeFor(storetest.Time, ""))
	storetest.Write(t, s, records.Ad{AdRef: mark, Publisher: "pub", Provider: "p", ContextID: []byte("c"), Metadata: []byte("m")}, storetest.Skipped)
	storetest.Must(t, chains.On(s).RevisitWalked("pub", wish.Number), roles.On(s).Unfreeze())
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{From: mark.Ad}); !st.Filling {
		t.Error("the backfill is over")
	}
	closeOne(t, s, "pub")
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)[0])
	storetest.Must(t, s.Sync())
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{From: mark.Ad}); st.Filling {
		t.Error("a closed publisher is filled")
	}
}

// TestReleasedPublisherIsFetchedFromScratch checks that Release discards the states of the publisher's ads, and invalidates writers that
// began before the call.
func TestReleasedPublisherIsFetchedFromScratch(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	u := storetest.Content
	u.Provider = &records.ProviderUpdate{Addrs: []string{"/a"}}
	ad := c.Next("a", "m")
	storetest.Write(t, s, ad, u, storetest.MH(1))
	late, err := apply.Begin(s, c.Next("b", "m"))
	storetest.Must(t, err)
	known, err := roles.On(s).Release("pub", []peer.ID{"prov"}, func(p peer.ID) bool { return p == "pub" })
	if err != nil || !known {
		t.Fatal(known, err)
	}
	if known, err := roles.On(s).Release("pub", nil, nil); known || err != nil {
		t.Errorf("released again: %v, %v", known, err)
	}
	if got := storetest.Found(t, s, storetest.MH(1)); len(got) != 0 {
		t.Errorf("found %v after the release", got)
	}
	if err := late.Put([]multihash.Multihash{storetest.MH(2)}); !errors.Is(err, rows.ErrInvalid) {
		t.Errorf("put of an ad begun before: %v", err)
	}
	storetest.Must(t, storetest.Sound(s))
	openOne(t, s, "pub")
	wantRole(t, s, "pub", rows.RoleOwner, rows.Range{})
	if _, known, err := chains.On(s).AdState(ad.Ad); known || err != nil {
		t.Errorf("the ad is known: %v", err)
	}
	top, err := chains.On(s).Top("pub")
	storetest.Must(t, err)
	ad.Pos = top + 10
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{ad.AdRef}))
	if st, known, err := chains.On(s).AdState(ad.Ad); !known || st.Verdict != rows.Pending || err != nil {
		t.Errorf("state %+v, %v, %v; want pending", st, known, err)
	}
	storetest.Write(t, s, ad, u, storetest.MH(1))
	storetest.Must(t, records.ReclaimRemoved(t.Context(), s))
	counts, err := s.Counts()
	if got := storetest.Found(t, s, storetest.MH(1)); got["a"] != "m" || counts.Postings != 1 || err != nil {
		t.Errorf("found %v, counts %+v, %v", got, counts, err)
	}
	storetest.Must(t, storetest.Sound(s))
}

// TestRolesVersionChangesOnlyWithRoles checks the version number of the store's roles (owner or former owner of each publisher). The number
// must change when a role changes, but not when ads are applied.
func TestRolesVersionChangesOnlyWithRoles(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	one, all, err := roles.On(s).RoleStates("")
	storetest.Must(t, err)
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Sync())
	two, none, err := roles.On(s).RoleStates(one)
	if one != two || len(all) != 1 || len(none) != 0 || err != nil {
		t.Errorf("version %q of %d, then %q of %d, %v", one, len(all), two, len(none), err)
	}
	closeOne(t, s, "pub")
	if three, all, err := roles.On(s).RoleStates(one); three == one || len(all) != 1 || err != nil {
		t.Errorf("version %q after closing, %d, %v", three, len(all), err)
	}
}

// TestOffChainContentIsReported covers off-chain content, which comes from ads that are no longer in the publisher's chain. The store
// must report such content after the publisher restores a backup or starts a new chain, and must keep this state on disk.
func TestOffChainContentIsReported(t *testing.T) {
	for name, prev := range map[string]int{"restored a backup": 0, "began anew": -1} {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)[0])
			c := storetest.NewChain("pub", "prov")
			ads := []records.Ad{c.Next("a", "m"), c.Next("b", "m")}
			for i, ad := range ads {
				storetest.Write(t, s, ad, storetest.Content, storetest.MH(uint64(i)))
			}
			offChain := func() bool {
				storetest.Must(t, s.Sync())
				st, _, err := roles.On(s).RoleState("pub")
				storetest.Must(t, err)
				return st.OffChain
			}
			if offChain() {
				t.Error("before anything was left out")
			}
			next := c.Next("c", "m")
			if next.Prev = (cid.Cid{}); prev >= 0 {
				next.Prev = ads[prev].Ad
			}
			storetest.Write(t, s, next, storetest.Content, storetest.MH(2))
			storetest.Write(t, s, c.Next("d", "m"), storetest.Content, storetest.MH(3))
			if !offChain() {
				t.Error("the second ad is on no chain any more")
			}
			// Off-chain content is identified by a name. Another store with the same off-chain content must report the same name. A
			// store that took over later and has only part of the content must not.
			whole, later := storetest.Open(t, vfs.NewMem()), storetest.Open(t, vfs.NewMem())
			storetest.Must(t, roles.On(whole).Open([]peer.ID{"pub"}, storetest.Time)[0])
			storetest.Write(t, whole, ads[0], storetest.Content, storetest.MH(0))
			storetest.Must(t, roles.On(later).TakeOver([]roles.Takeover{{Publisher: "pub", From: "before", Time: storetest.Time, Mark: ads[0].AdRef, Height: 1}})[0])
			names := offChainParts(t, s)
			for other, same := range map[*state.State]bool{whole: true, later: prev >= 0} {
				storetest.Write(t, other, ads[1], storetest.Content, storetest.MH(1))
				storetest.Write(t, other, next, storetest.Content, storetest.MH(2))
				if got := offChainParts(t, other); len(got) != 1 || got[0] == "" || slices.Equal(names, got) != same {
					t.Errorf("one store has %q of it, another %q, the same: %v", names, got, same)
				}
			}
			runs, err := rows.Decode[rows.Runs](rows.Encode(&s.Known("pub").Runs))
			if err != nil || runs.LeftTo() == 0 {
				t.Errorf("on disk it is not known any more (%v)", err)
			}
		})
	}
}

func offChainParts(t *testing.T, s *state.State) []string {
	t.Helper()
	storetest.Must(t, s.Sync())
	st, _, err := roles.On(s).RoleState("pub")
	storetest.Must(t, err)
	return st.OffChainParts
}

// TestOffChainIncludesContentAfterCheckpoint covers an abandoned branch whose last ad is applied, but not the ad before it. The store
// must report off-chain content. It must not give that content the name of the complete branch.
func TestOffChainIncludesContentAfterCheckpoint(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)[0])
	c := storetest.NewChain("pub", "prov")
	first, missing, left, next := c.Next("a", "m"), c.Next("b", "m"), c.Next("c", "m"), c.Next("d", "m")
	next.Prev = first.Ad
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{missing.AdRef}))
	for _, ad := range []records.Ad{first, left, next} {
		storetest.Write(t, s, ad, storetest.Content, storetest.MH(uint64(ad.Pos)))
	}
	complete := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, roles.On(complete).Open([]peer.ID{"pub"}, storetest.Time)[0])
	for _, ad := range []records.Ad{first, missing, left, next} {
		storetest.Write(t, complete, ad, storetest.Content, storetest.MH(uint64(ad.Pos)))
	}
	if got, other := offChainParts(t, s), offChainParts(t, complete); len(got) != 1 || slices.Equal(got, other) {
		t.Errorf("got %q, want one part that differs from the complete branch %q", got, other)
	}
}

// TestOffChainExcludesContentOfPreviousOwner covers a publisher that abandons ads from before a takeover. The new owner never stored them,
// so it must not report off-chain content.
func TestOffChainExcludesContentOfPreviousOwner(t *testing.T) {
	for name, prev := range map[string]int{"restored a backup": 0, "began anew": -1} {
		t.Run(name, func(t *testing.T) {
			s := storetest.Open(t, vfs.NewMem())
			c := storetest.NewChain("pub", "prov")
			ads := []records.Ad{c.Next("a", "m"), c.Next("b", "m")}
			last := ads[1]
			storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{
				Publisher: "pub", From: "before", Time: storetest.Time, Mark: rows.AdRef{Ad: last.Ad, Prev: last.Prev, Pos: last.Pos}, Height: 2,
				Place: rows.Place{Chain: rows.ChainOf("pub", ads[0].Ad), Height: 2},
			}})[0])
			if prev >= 0 { // the new chain continues from an old ad, which the new owner must apply first
				again := c.Next("a", "m")
				again.Ad, again.Prev = ads[prev].Ad, cid.Undef
				storetest.Write(t, s, again, storetest.Content, storetest.MH(0))
			}
			next := c.Next("c", "m")
			if next.Prev = (cid.Cid{}); prev >= 0 {
				next.Prev = ads[prev].Ad
			}
			storetest.Write(t, s, next, storetest.Content, storetest.MH(2))
			storetest.Must(t, s.Sync())
			st, _, err := roles.On(s).RoleState("pub")
			storetest.Must(t, err)
			if !st.Ad.Equals(next.Ad) || st.OffChain {
				t.Errorf("got %+v", st)
			}
		})
	}
}

// TestBackfillEndKeepsRoleChange unassigns a publisher during a backfill. Finishing the backfill must not restore the assignment, even if
// the unassignment is not yet durable.
func TestBackfillEndKeepsRoleChange(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	mark := rows.AdRef{Ad: storetest.CID(7), Pos: 1 << 32}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "x", Mark: mark}})[0], roles.On(s).Backfill("pub"))
	request, _, err := chains.On(s).Revisit("pub")
	storetest.Must(t, err, chains.On(s).AddAgain("pub", []rows.AdRef{mark}, true), chains.On(s).RevisitWalked("pub", request.Number))
	storetest.Must(t, s.Administer("unassign", func() error {
		_, err := s.Update(func(tx *state.Tx) error {
			a, _, err := engine.Get[rows.Assignment](tx.Batch, "pub")
			a.Publisher, a.Role = "pub", rows.RoleLeft
			return errors.Join(err, tx.Assign(a))
		})
		storetest.Write(t, s, records.Ad{AdRef: mark, Publisher: "pub", Provider: "p", ContextID: []byte("c"), Metadata: []byte("m")}, storetest.Content)
		return err
	}))
	for _, s := range []*state.State{s, storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))} {
		if a, ok := roles.On(s).Assignment("pub"); ok {
			t.Errorf("the publisher is back: %+v", a)
		}
	}
}

// TestBackfillOfOtherChainDoesNotClaimOldOne covers a publisher that starts a new chain between a takeover and the backfill. The
// backfill fetches only the new chain, so the store must not claim to have the part of the old chain that precedes the takeover.
func TestBackfillOfOtherChainDoesNotClaimOldOne(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	old := c.Next("a", "m")
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", From: "before", Mark: old.AdRef, Height: 1}})[0], roles.On(s).Backfill("pub"))
	anew := c.Next("b", "m")
	anew.Prev = cid.Undef
	storetest.Write(t, s, anew, storetest.Content, storetest.MH(1))
	request, _, err := chains.On(s).Revisit("pub")
	storetest.Must(t, err, chains.On(s).RevisitWalked("pub", request.Number))
	a, _ := roles.On(s).Assignment("pub")
	if st, known, err := chains.On(s).AdState(old.Ad); err != nil || known || len(a.Ranges) != 1 || a.Ranges[0] != (rows.Range{}) {
		t.Errorf("ranges %v, and the old ad is %v: %v", a.Ranges, st.Verdict, err)
	}
}

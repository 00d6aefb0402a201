package roles_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestAssignments(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	o := roles.Takeover{
		Publisher: "pub", From: "frozen-indexer", Time: storetest.Time, Mark: storetest.CID(7),
		Providers: []records.Provider{{ID: "one", Publisher: "pub", Addrs: []string{"/dns/x"}}, {ID: "two", Publisher: "pub"}},
	}
	storetest.Must(t, s.Roles.TakeOver(o))
	crashed := storetest.AfterPowerLoss(t, fs)
	openOne(t, s, "other")
	storetest.Must(t, s.Roles.Unassign("other"), s.Roles.TakeOver(o))
	for name, s := range map[string]*open.Layers{"now": s, "first power loss": crashed, "second": storetest.AfterPowerLoss(t, fs)} {
		got := s.Roles.Assignments()
		if len(got) != 1 || got[0].Publisher != o.Publisher || got[0].Continued != o.From || !got[0].Time.Equal(o.Time) {
			t.Errorf("%s: assignments %v", name, got)
		}
		if st := wantRole(t, s, "pub", rows.RoleOwner); st.Ad != o.Mark {
			t.Errorf("%s: mark %v, want %v", name, st.Ad, o.Mark)
		}
		for _, want := range o.Providers {
			if p, ok, err := records.On(s.State).Provider(want.ID); !ok || err != nil || !slices.Equal(p.Addrs, want.Addrs) {
				t.Errorf("%s: provider %+v %v %v", name, p, ok, err)
			}
		}
		if got := s.Chains.Publishers(); !slices.Equal(got, []peer.ID{"pub"}) {
			t.Errorf("%s: publishers %v", name, got)
		}
	}
}

// closeOne closes a publisher, and returns the handoff point.
func closeOne(t *testing.T, s *open.Layers, pub peer.ID) cid.Cid {
	t.Helper()
	storetest.Must(t, s.Roles.CloseRoles([]peer.ID{pub}, storetest.Time))
	return wantRole(t, s, pub, rows.RoleHolder).Stop
}

func openOne(t *testing.T, s *open.Layers, pub peer.ID) {
	t.Helper()
	storetest.Must(t, s.Roles.Open([]peer.ID{pub}, storetest.Time)[0])
}

func wantRole(t *testing.T, s *open.Layers, pub peer.ID, role rows.Role) roles.RoleState {
	t.Helper()
	st, ok, err := s.Roles.RoleState(pub)
	if err != nil || !ok || st.Role != role {
		t.Fatalf("got role %d (%v, %v), want %d", st.Role, ok, err, role)
	}
	storetest.Must(t, storetest.Sound(s.State))
	return st
}

// TestClosingIsAtomicWithCheckpoint checks that the new role and the handoff point are durable when CloseRoles returns. Afterward the
// checkpoint may advance, but the handoff point must not.
func TestClosingIsAtomicWithCheckpoint(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	last, gap, above, skipped := c.Next("a", "m"), c.Next("b", "m"), c.Next("c", "m"), c.Next("d", "m")
	storetest.Write(t, s, last, storetest.Content, storetest.MH(1))
	storetest.Must(t, storetest.Record(s, gap))
	storetest.Write(t, s, above, storetest.Content, storetest.MH(3))
	if got := closeOne(t, s, "pub"); got != last.CID {
		t.Fatalf("closed at %v, want %v", got, last.CID)
	}
	for _, s := range []*open.Layers{s, storetest.AfterPowerLoss(t, fs)} {
		if p, ok, err := records.On(s.State).Provider("prov"); err != nil || !ok || p.FrozenAt != last.CID {
			t.Errorf("frozen at %v, %v; want %v", p.FrozenAt, err, last.CID)
		}
		if s.Roles.Takes("pub") || !s.Roles.Takes("other") || s.Frozen.Load() {
			t.Error("content of the publisher is taken, or that of no other")
		}
		storetest.Must(t, storetest.Record(s, skipped), s.Sync())
		if again := closeOne(t, s, "pub"); again != last.CID {
			t.Errorf("closed again at %v, want %v", again, last.CID)
		}
		if st := wantRole(t, s, "pub", rows.RoleHolder); st.Ad != skipped.CID {
			t.Errorf("got the checkpoint %v, want %v", st.Ad, skipped.CID)
		}
	}
	storetest.Must(t, s.Roles.CloseRoles([]peer.ID{"stranger"}, storetest.Time))
	if a, ok := s.Roles.Assignment("stranger"); ok {
		t.Errorf("got %+v for a publisher that was not owned", a)
	}
}

// TestClosingRejectsLaterPuts checks that the store rejects a publisher's content after CloseRoles, even in an upload that began earlier.
// Other publishers must not be affected.
func TestClosingRejectsLaterPuts(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c, other := storetest.NewChain("pub", "prov"), storetest.NewChain("other", "else")
	openOne(t, s, "pub")
	w, err := storetest.Begin(s, c.Next("a", "m"))
	storetest.Must(t, err, w.Put(storetest.MHs(1, 1)))
	if got := closeOne(t, s, "pub"); got.Defined() {
		t.Errorf("closed at %v, nothing was done", got)
	}
	if err := w.Put(storetest.MHs(2, 1)); !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("put after closing: %v", err)
	}
	if err := storetest.TryWrite(s, c.Next("b", "m"), storetest.Content, storetest.MH(3)); !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("put of a new ad: %v", err)
	}
	// Otherwise the pool would report the skipped ads as indexed.
	if p, ok, err := records.On(s.State).Provider("prov"); err != nil || !ok || p.FrozenAt.Defined() || p.FrozenAtTime.IsZero() {
		t.Errorf("got %+v, %v, %v; want a time of freezing and no ad", p, ok, err)
	}
	storetest.Write(t, s, other.Next("a", "m"), storetest.Content, storetest.MH(4))
	openOne(t, s, "pub")
	storetest.Must(t, w.Put(storetest.MHs(2, 1)))
}

// TestReopenedPublisherReportsClosingUntilCaughtUp closes a publisher and reopens it. Until the skipped ads are applied, the store
// must report the ad at which the publisher was closed. Closing the publisher again during that time must hand off at the same ad.
func TestReopenedPublisherReportsClosingUntilCaughtUp(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	first, skipped := c.Next("a", "m"), c.Next("b", "m")
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	closeOne(t, s, "pub")
	storetest.Must(t, storetest.Record(s, skipped))
	for range 2 {
		openOne(t, s, "pub")
		if st := wantRole(t, s, "pub", rows.RoleOwner); st.Ad != first.CID || st.Height != 1 || st.Pending != 1 || st.AppliedAbove != 0 {
			t.Errorf("got %+v, want the checkpoint %v and one pending ad", st, first.CID)
		}
		if got := closeOne(t, s, "pub"); got != first.CID {
			t.Errorf("closed at %v, want %v", got, first.CID)
		}
	}
	openOne(t, s, "pub")
	storetest.Write(t, s, skipped, storetest.Content, storetest.MH(2))
	storetest.Must(t, s.Sync())
	if st := wantRole(t, s, "pub", rows.RoleOwner); st.Ad != skipped.CID || st.Height != 2 || st.Pending != 0 || st.Multihashes != 2 {
		t.Errorf("state %+v", st)
	}
}

// TestUnfreezeReprocessesSkippedAds checks that Unfreeze makes the skipped ads due, except for closed publishers.
func TestUnfreezeReprocessesSkippedAds(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	kept, gone := storetest.NewChain("kept", "p"), storetest.NewChain("gone", "q")
	for _, c := range []*storetest.Chain{kept, gone} {
		openOne(t, s, c.Publisher)
		storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	}
	at := gone.Head
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	for _, c := range []*storetest.Chain{kept, gone} {
		storetest.Must(t, storetest.Record(s, c.Next("b", "m")), s.Sync())
		if st := wantRole(t, s, c.Publisher, rows.RoleOwner); st.Height != 1 {
			t.Errorf("frozen at %+v, want the checkpoint of the time of the freeze", st)
		}
	}
	if got := closeOne(t, s, "gone"); got != at {
		t.Errorf("closed at %v, want the mark of the freeze", got)
	}
	if err := s.Roles.Open([]peer.ID{"gone"}, storetest.Time)[0]; !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("open while frozen: %v", err)
	}
	storetest.Must(t, s.Roles.Unfreeze())
	if ids, err := s.Chains.Revisits(); err != nil || !slices.Equal(ids, []peer.ID{"kept"}) {
		t.Errorf("looked at again: %v, %v", ids, err)
	}
	wantRole(t, s, "gone", rows.RoleHolder)
}

// TestReleasedPublisherIsFetchedFromScratch checks that Release discards the states of the publisher's ads, and invalidates uploads that
// began before the call.
func TestReleasedPublisherIsFetchedFromScratch(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	openOne(t, s, "pub")
	ad := c.Next("a", "m")
	storetest.Write(t, s, ad, storetest.Content.At("/a"), storetest.MH(1))
	late, err := storetest.Begin(s, c.Next("b", "m"))
	storetest.Must(t, err)
	if known, err := s.Roles.Release("pub"); err != nil || !known {
		t.Fatal(known, err)
	}
	if known, err := s.Roles.Release("pub"); known || err != nil {
		t.Errorf("released again: %v, %v", known, err)
	}
	if got := storetest.Found(t, s.State, storetest.MH(1)); len(got) != 0 {
		t.Errorf("found %v after the release", got)
	}
	if err := late.Commit(); !errors.Is(err, reconcile.ErrNotWanted) {
		t.Errorf("commit of an ad begun before: %v", err)
	}
	late.Close()

	openOne(t, s, "pub")
	wantRole(t, s, "pub", rows.RoleOwner)
	if _, known, err := s.Chains.AdState(ad.CID); known || err != nil {
		t.Errorf("the ad is known: %v", err)
	}
	storetest.Write(t, s, ad, storetest.Content, storetest.MH(1))
	storetest.Must(t, records.ReclaimRemoved(t.Context(), s.State))
	counts, err := s.Counts()
	if got := storetest.Found(t, s.State, storetest.MH(1)); got["a"] != "m" || counts.Postings != 1 || err != nil {
		t.Errorf("found %v, counts %+v, %v", got, counts, err)
	}
	storetest.Must(t, storetest.Sound(s.State))
}

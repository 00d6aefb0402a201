package roles_test

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// unfrozenStore returns a store that has applied one ad, skipped three more while it was frozen, and queued those three again.
func unfrozenStore(t *testing.T) (*state.State, []records.Ad) {
	t.Helper()
	s := storetest.Open(t, vfs.NewMem())
	openOne(t, s, "pub")
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
	var skipped []records.Ad
	var refs []rows.AdRef
	for _, contextID := range []string{"b", "c", "d"} {
		ad := c.Next(contextID, "m")
		storetest.Write(t, s, ad, storetest.Skipped)
		skipped, refs = append(skipped, ad), append(refs, ad.AdRef)
	}
	storetest.Must(t, roles.On(s).Unfreeze())
	request, _, err := chains.On(s).Revisit("pub")
	storetest.Must(t, err, chains.On(s).AddAgain("pub", refs, true), chains.On(s).RevisitWalked("pub", request.Number))
	return s, skipped
}

// TestSkippedAdThatFailsIsReportedLikeAPendingOne checks that an unfrozen store reports the same progress as a replica that was never
// frozen, if neither can fetch an ad.
func TestSkippedAdThatFailsIsReportedLikeAPendingOne(t *testing.T) {
	s, skipped := unfrozenStore(t)
	older, lost, newer := skipped[0], skipped[1], skipped[2]
	storetest.Write(t, s, newer, storetest.Content, storetest.MH(4))
	storetest.Must(t, s.Sync())
	if st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{}); st.Height != 1 || !st.Uncounted() {
		t.Errorf("while the older ads are queued: got %+v, want height 1 and no exact count", st)
	}

	storetest.Write(t, s, older, storetest.Content, storetest.MH(2))
	storetest.Must(t, chains.On(s).SetTrouble("pub", lost.AdRef, rows.Trouble{Attempts: 1, Since: storetest.Time}), s.Sync())
	st := wantRole(t, s, "pub", rows.RoleOwner, rows.Range{})
	if st.Ad != older.Ad || st.Height != 2 || st.AppliedAbove != 1 || st.Pending != 1 || st.Uncounted() {
		t.Errorf("got %+v, want height 2, one pending ad and exactly one applied ad above it", st)
	}
	if !slices.Equal(st.FailedSkipped, []rows.AdRef{lost.AdRef}) {
		t.Errorf("FailedSkipped = %v, want %v", st.FailedSkipped, lost.AdRef)
	}
}

// TestSecondFreezeRecordsFetchedContent freezes a store that has fetched one skipped ad, and then applied new ads out of order.
func TestSecondFreezeRecordsFetchedContent(t *testing.T) {
	s, skipped := unfrozenStore(t)
	storetest.Write(t, s, skipped[1], storetest.Content, storetest.MH(3))
	c := storetest.NewChain("pub", "prov")
	for _, contextID := range []string{"a", "b", "c", "d"} {
		c.Next(contextID, "m")
	}
	first, removal, last := c.Next("e", "m"), c.Next("a", ""), c.Next("f", "m")
	storetest.Write(t, s, removal, storetest.Removal)
	storetest.Write(t, s, last, storetest.Content, storetest.MH(6))
	storetest.Write(t, s, first, storetest.Content, storetest.MH(5))
	want := []rows.Range{{From: skipped[0].Ad, To: skipped[1].Ad}, {From: skipped[2].Ad, To: last.Ad}}
	for range 2 {
		storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""), s.Sync())
		role, _, err := roles.On(s).RoleState("pub")
		storetest.Must(t, err)
		if !slices.Equal(role.Spans, want) || !role.Layout.Complete {
			t.Fatalf("got the spans %v and the layout %+v, want %v and a complete layout", role.Spans, role.Layout, want)
		}
		storetest.Must(t, roles.On(s).Unfreeze())
	}
}

// TestHandoffAfterUnfreezeReportsOnlyFetchedContent closes a publisher before the store has fetched all skipped ads. The holder must
// report content beyond its range if it has fetched a newer ad, and only then.
func TestHandoffAfterUnfreezeReportsOnlyFetchedContent(t *testing.T) {
	for _, fetched := range []bool{false, true} {
		s, skipped := unfrozenStore(t)
		if fetched {
			storetest.Write(t, s, skipped[2], storetest.Content, storetest.MH(4))
		}
		closed := closeOne(t, s, "pub")
		st := wantRole(t, s, "pub", rows.RoleHolder, rows.Range{To: closed.Ad})
		if closed.Height != 1 || (len(st.Also()) > 0) != fetched {
			t.Errorf("fetched a newer ad: %v; closed at height %d, with content beyond the range: %v", fetched, closed.Height, st.Also())
		}
	}
}

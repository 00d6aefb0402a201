package chains_test

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

var testTrouble = rows.Trouble{Attempts: 3, Since: storetest.Time, Next: storetest.Time.Add(time.Hour), Reason: "refused"}

// stateOf returns an ad's state. It fails the test if the store does not know the ad.
func stateOf(t *testing.T, s *state.State, ref rows.AdRef) chains.AdState {
	t.Helper()
	st, ok, err := chains.On(s).AdState(ref.Ad)
	if err != nil || !ok {
		t.Fatalf("state of ad %d: %v %v", ref.Pos, ok, err)
	}
	return st
}

func positions(ads []rows.PendingAd) (pos []rows.Position) {
	for _, ad := range ads {
		pos = append(pos, ad.Pos)
	}
	return pos
}

func backlog(t *testing.T, s *state.State, pub peer.ID) []rows.PendingAd {
	t.Helper()
	ads, err := chains.On(s).Backlog(pub, 0, 100)
	storetest.Must(t, err)
	return ads
}

func againBacklog(t *testing.T, s *state.State, pub peer.ID) []rows.PendingAd {
	t.Helper()
	ads, err := chains.On(s).AgainBacklog(pub, 0, 100)
	storetest.Must(t, err)
	return ads
}

func TestTroubleStaysUntilAdIsDone(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	ads := []rows.AdRef{storetest.Link(2, 1), storetest.Link(3, 2), storetest.Link(4, 3), storetest.Link(5, 4)}
	storetest.Must(t, chains.On(s).AddPending("pub", ads), chains.On(s).SetTrouble("pub", ads[0], testTrouble), chains.On(s).SetTrouble("pub", ads[2], testTrouble),
		chains.On(s).SetTrouble("pub", ads[3], testTrouble))
	storetest.Must(t, chains.On(s).AddPending("pub", ads)) // a repeated walk finds the same ads
	storetest.Must(t, chains.On(s).SetTrouble("pub", ads[3], rows.Trouble{}))
	// Neither of these two ads is pending, so SetTrouble must have no effect.
	storetest.Must(t, chains.On(s).SetTrouble("pub", rows.AdRef{Ad: storetest.CID(77), Pos: 5}, testTrouble), chains.On(s).SetTrouble("pub", storetest.Link(9, 8), testTrouble))
	storetest.Must(t, s.Close())
	s = storetest.Open(t, fs)
	got := backlog(t, s, "pub")
	if want := []rows.Position{2, 3, 4, 5}; !slices.Equal(positions(got), want) {
		t.Fatalf("backlog %v, want %v", positions(got), want)
	}
	for i, want := range []rows.Trouble{testTrouble, {}, testTrouble, {}} {
		if got[i].Trouble != want || got[i].AdRef != ads[i] || got[i].Again {
			t.Errorf("ad %d: %+v, want %+v", got[i].Pos, got[i], want)
		}
		if st := stateOf(t, s, ads[i]); st.Trouble != want || st.Verdict != rows.Pending {
			t.Errorf("state of ad %d: %+v, want %+v", got[i].Pos, st, want)
		}
	}
	if part, err := chains.On(s).Backlog("pub", 2, 2); err != nil || !slices.Equal(positions(part), []rows.Position{3, 4}) {
		t.Errorf("part of the backlog: %v %v", positions(part), err)
	}
	if st := stateOf(t, s, ads[0]); !st.Durable {
		t.Errorf("after a restart: %+v", st)
	}
	storetest.Must(t, chains.On(s).SetTrouble("pub", ads[0], rows.Trouble{Attempts: 4}))
	if st := stateOf(t, s, ads[0]); st.Durable || st.Trouble.Attempts != 4 {
		t.Errorf("after another attempt: %+v", st)
	}
	storetest.Write(t, s, records.Ad{AdRef: ads[2], Publisher: "pub"}, storetest.Address) // applies ad 4 while older ads are still pending
	// Set the checkpoint to ad 3. It must then advance to ad 4, which is already done.
	storetest.Must(t, chains.On(s).SetMark("pub", ads[1]))
	if got := backlog(t, s, "pub"); !slices.Equal(positions(got), []rows.Position{5}) {
		t.Errorf("backlog above the mark: %v", positions(got))
	}
	for _, ref := range ads[:3] {
		if st := stateOf(t, s, ref); !st.Trouble.IsZero() {
			t.Errorf("done ad: %+v", st)
		}
	}
	storetest.Must(t, storetest.Sound(s))
}

func TestTroubleReasonIsTruncatedAtRuneBoundary(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{storetest.Link(2, 1), storetest.Link(3, 2)}))
	storetest.Must(t, chains.On(s).SetTrouble("pub", storetest.Link(2, 1), rows.Trouble{Reason: "x" + strings.Repeat("ü", 1000)}), chains.On(s).SetTrouble("pub", storetest.Link(3, 2), rows.Trouble{Reason: "a\xffb"}))
	got := backlog(t, s, "pub")
	if r := got[0].Trouble.Reason; len(r) != rows.MaxReasonBytes-1 || !utf8.ValidString(r) {
		t.Errorf("reason of %d bytes, valid %v", len(r), utf8.ValidString(r))
	}
	if r := got[1].Trouble.Reason; r != "a\uFFFDb" {
		t.Errorf("reason %q", r)
	}
}

func TestReapplyQueuesAdsAtAnyPosition(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ads := []rows.AdRef{storetest.Link(1, 0), storetest.Link(2, 1), storetest.Link(3, 2), storetest.Link(5, 4), storetest.Link(6, 5)}
	for i, ref := range ads[:4] { // leaves the checkpoint at ad 3, because ad 5 is done but ad 4 is missing
		e := storetest.Address
		if i%2 == 1 {
			e = records.Effect{Verdict: rows.Rejected, Reason: "malformed"}
		}
		storetest.Write(t, s, records.Ad{AdRef: ref, Publisher: "pub"}, e)
	}
	storetest.Must(t, chains.On(s).AddPending("pub", ads[4:]))
	storetest.Must(t, chains.On(s).AddAgain("pub", ads, true), chains.On(s).AddAgain("pub", ads, true))
	got := againBacklog(t, s, "pub")
	if want := []rows.Position{1, 2, 3, 5}; !slices.Equal(positions(got), want) || !got[0].Again {
		t.Fatalf("to be applied again: %+v, want %v", got, want)
	}
	for i, want := range []rows.Verdict{rows.Applied, rows.Pending, rows.Applied, rows.Pending, rows.Pending} {
		if st := stateOf(t, s, ads[i]); st.Verdict != want {
			t.Errorf("ad %d: %+v, want %s", ads[i].Pos, st, want)
		}
	}
	storetest.Must(t, chains.On(s).SetTrouble("pub", ads[0], testTrouble), chains.On(s).SetTrouble("pub", ads[1], testTrouble), storetest.Sound(s))
	if part, err := chains.On(s).AgainBacklog("pub", 1, 1); err != nil || len(part) != 1 || part[0].Pos != 2 || part[0].Trouble != testTrouble {
		t.Errorf("part of what is to be applied again: %+v %v", part, err)
	}
	if a, r := stateOf(t, s, ads[0]), stateOf(t, s, ads[1]); a.Trouble != testTrouble || r.Trouble != testTrouble {
		t.Errorf("troubles: %+v, %+v", a, r)
	}
	storetest.Must(t, chains.On(s).SetMark("pub", ads[2])) // must not change the states of the ads queued for reapplying
	storetest.Write(t, s, records.Ad{AdRef: ads[1], Publisher: "pub"}, storetest.Address)
	if st := stateOf(t, s, ads[1]); st.Verdict != rows.Applied || !st.Trouble.IsZero() {
		t.Errorf("after it was applied again: %+v", st)
	}
	if got := againBacklog(t, s, "pub"); !slices.Equal(positions(got), []rows.Position{1, 3, 5}) {
		t.Errorf("left to be applied again: %v", positions(got))
	}
	if p := chains.On(s).Progress("pub"); p.Mark.Pos != 3 || !slices.Equal(storetest.Positions(p.Applied), []rows.Position{5}) {
		t.Errorf("progress %+v", p)
	}
	storetest.Must(t, storetest.Sound(s))
}

func TestReapplySkipsPendingAd(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ads := []rows.AdRef{storetest.Link(3, 2), storetest.Link(4, 3)}
	storetest.Must(t, chains.On(s).AddAgain("pub", ads, false), chains.On(s).AddPending("pub", ads[:1]), chains.On(s).AddAgain("pub", ads[:1], false), storetest.Sound(s))
	if p, a := backlog(t, s, "pub"), againBacklog(t, s, "pub"); !slices.Equal(positions(p), []rows.Position{3}) || !slices.Equal(positions(a), []rows.Position{4}) {
		t.Errorf("pending %v, again %v", positions(p), positions(a))
	}
	if _, ok, err := chains.On(s).AdState(ads[1].Ad); ok || err != nil {
		t.Errorf("the ledger knows an ad it was not told of: %v %v", ok, err)
	}
}

// TestLedgerKeepsEntryOfApplyingPublisher uses two publishers whose chains contain the same ad. The ledger, which records the outcome
// of each ad, has only one entry for that ad. The second publisher must not take over the entry while the first still has the ad.
func TestLedgerKeepsEntryOfApplyingPublisher(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ref := storetest.Link(1, 0)
	mirrored := rows.AdRef{Ad: ref.Ad, Pos: 7}
	ad := func(pub peer.ID, ref rows.AdRef) records.Ad {
		return records.Ad{AdRef: ref, Publisher: pub, Provider: "prov", ContextID: []byte("c"), Metadata: []byte("m")}
	}
	storetest.Write(t, s, ad("first", ref), storetest.Content, storetest.MH(1), storetest.MH(2))
	for range 2 { // applying the ad again must not count its postings again
		storetest.Write(t, s, ad("mirror", mirrored), storetest.Content, storetest.MH(1), storetest.MH(2))
	}
	storetest.Must(t, chains.On(s).AddAgain("mirror", []rows.AdRef{mirrored}, true))
	if st := stateOf(t, s, ref); st.Publisher != "first" || st.Pos != 1 || st.Verdict != rows.Applied {
		t.Errorf("state: %+v", st)
	}
	if p := chains.On(s).Progress("mirror"); p.Mark != mirrored {
		t.Errorf("progress of the mirror: %+v", p)
	}
	if by, ok, err := storetest.AppliedBy(s, ref.Ad, "prov", []byte("c")); by != "first" || !ok || err != nil {
		t.Errorf("stands by %q, %v, %v", by, ok, err)
	}
	if s.CurrentCounts().Postings != 4 {
		t.Errorf("%d postings counted, want 4", s.CurrentCounts().Postings)
	}
	storetest.Must(t, storetest.Sound(s), chains.On(s).SetMark("first", rows.AdRef{})) // the first publisher no longer has the ad
	storetest.Write(t, s, ad("mirror", mirrored), storetest.Content, storetest.MH(1), storetest.MH(2))
	if st := stateOf(t, s, ref); st.Publisher != "mirror" || st.Pos != 7 || st.Verdict != rows.Applied {
		t.Errorf("state after the first has given it up: %+v", st)
	}
	storetest.Must(t, storetest.Sound(s))
}

func TestStandsAndRemovedAt(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	a, b, gone, late := c.Next("a", "1"), c.Next("b", "2"), c.Next("a", "3"), c.Next("a", "4")
	stands := func(ad records.Ad, want bool) {
		t.Helper()
		by, ok, err := storetest.AppliedBy(s, ad.Ad, ad.Provider, ad.ContextID)
		if ok != want || err != nil || (ok && by != "pub") {
			t.Errorf("ad at %d stands: %v by %q, %v; want %v", ad.Pos, ok, by, err, want)
		}
	}
	removed := func(pub peer.ID, ad records.Ad, want bool) {
		t.Helper()
		got, err := storetest.RemovedAt(s, pub, ad.Provider, ad.ContextID, ad.Pos)
		if got != want || err != nil {
			t.Errorf("ad at %d of %s removed: %v, %v; want %v", ad.Pos, pub, got, err, want)
		}
	}
	stands(a, false)
	removed("pub", a, false)
	storetest.Write(t, s, b, storetest.Content, storetest.MH(2)) // applies b before the older ad a
	stands(b, true)
	storetest.Write(t, s, gone, storetest.Removal)
	removed("pub", a, true)
	removed("pub", late, false)
	removed("other", a, false)
	removed("pub", b, false)
	storetest.Write(t, s, a, storetest.Content, storetest.MH(1))
	stands(a, false) // the newer ad gone has already removed a's context
	removed("pub", a, false)
	storetest.Write(t, s, late, storetest.Content, storetest.MH(1))
	stands(late, true)
	if by, ok, err := storetest.AppliedBy(s, late.Ad, "other", late.ContextID); ok || err != nil {
		t.Errorf("stands for another provider: %q %v", by, err)
	}
	if _, err := records.On(s).RemoveProvider("prov"); err != nil {
		t.Fatal(err)
	}
	stands(late, false)
	stands(b, false)
}

func TestLedger(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ads := []rows.AdRef{storetest.Link(1, 0), storetest.Link(2, 1), storetest.Link(3, 2), storetest.Link(4, 3)}
	storetest.Must(t, chains.On(s).AddPending("pub", ads))
	long := string(make([]byte, 5000))
	storetest.Write(t, s, records.Ad{AdRef: ads[1], Publisher: "pub"}, records.Effect{Verdict: rows.Rejected, Reason: long})
	storetest.Must(t, chains.On(s).SetMark("pub", ads[2]))
	// Add the same ad to another publisher's chain.
	storetest.Must(t, chains.On(s).AddPending("mirror", ads[1:2]))
	for i, want := range []rows.Verdict{rows.MarkedDone, rows.Rejected, rows.MarkedDone, rows.Pending} {
		st, ok, err := chains.On(s).AdState(ads[i].Ad)
		if err != nil || !ok || st.Verdict != want || st.Pos != ads[i].Pos || st.Publisher != "pub" || len(st.Reason) > 1024 {
			t.Errorf("ad %d: %+v %v %v, want %v", i, st, ok, err, want)
		}
	}
	for _, unknown := range []cid.Cid{storetest.CID(99), cid.Undef} {
		if _, ok, err := chains.On(s).AdState(unknown); ok || err != nil {
			t.Errorf("unknown ad: %v %v", ok, err)
		}
	}
}

package roles_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestPublisherStateAndPolicySurviveACrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	want := rows.PublisherState{Phase: rows.PhaseInactive, Contact: storetest.Time, Silent: time.Hour, PollInterval: -1}
	_, err := chains.On(s).UpdatePublisherState("pub", func(st *rows.PublisherState) { *st = want })
	storetest.Must(t, err)
	storetest.Must(t, roles.On(s).SetPolicy([]byte(`{"a":1}`)))
	if err := roles.On(s).SetPolicy([]byte(`{`)); !errors.Is(err, rows.ErrInvalid) {
		t.Errorf("policy that is no JSON: %v", err)
	}
	again := storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	states, err := chains.On(again).PublisherStates()
	storetest.Must(t, err)
	same := cmp.Comparer(func(a, b cid.Cid) bool { return a == b })
	if diff := cmp.Diff(map[peer.ID]rows.PublisherState{"pub": want}, states, same); diff != "" {
		t.Error(diff)
	}
	if b, err := roles.On(again).Policy(); err != nil || string(b) != `{"a":1}` {
		t.Errorf("policy %s, %v", b, err)
	}
	storetest.Must(t, storetest.Sound(again))
}

// TestRetiredPublisherTakesOnlyItsOwnProviders checks that retiring a publisher keeps any provider that also has ads from another
// publisher, regardless of which one published last.
func TestRetiredPublisherTakesOnlyItsOwnProviders(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	other, pub := storetest.NewChain("other", "shared"), storetest.NewChain("pub", "shared")
	own := storetest.NewChain("pub", "own")
	own.Last = rows.AdRef{Ad: storetest.CID(77), Pos: 5}
	storetest.Write(t, s, other.Next("a", "m0"), storetest.Updating(storetest.Content, records.ProviderUpdate{Time: storetest.Time}), storetest.MH(1))
	storetest.Write(t, s, pub.Next("b", "m1"), storetest.Updating(storetest.Content, records.ProviderUpdate{Time: storetest.Time.Add(1), PublisherAddrs: []string{"/dns/pub"}}), storetest.MH(2))
	storetest.Write(t, s, own.Next("c", "m2"), storetest.Updating(storetest.Content, records.ProviderUpdate{Time: storetest.Time}), storetest.MH(3))
	// Simulate a race: the provider "taken" is selected for removal below, but meanwhile gets this ad from another publisher. The provider
	// must be kept.
	taken := other.Next("d", "m3")
	taken.Provider = "taken"
	storetest.Write(t, s, taken, storetest.Updating(storetest.Content, records.ProviderUpdate{Time: storetest.Time}), storetest.MH(4))
	storetest.Must(t, s.Sync())

	by, err := records.On(s).ProvidersByPublisher()
	storetest.Must(t, err)
	slices.Sort(by["pub"])
	if diff := cmp.Diff(map[peer.ID][]peer.ID{"pub": {"own", "shared"}, "other": {"taken"}}, by); diff != "" {
		t.Error(diff)
	}
	gone := func(p peer.ID) bool { return p == "pub" }
	for p, want := range map[peer.ID]bool{"own": true, "shared": false, "unknown": false} {
		if only, err := records.On(s).ServedOnlyBy(t.Context(), p, gone); err != nil || only != want {
			t.Errorf("%s is served by pub only: %v, %v", p, only, err)
		}
	}
	_, done, err := roles.On(s).RetirePublisher("pub", []peer.ID{"own"}, gone, storetest.Time, func(rows.PublisherState) bool { return false })
	if err != nil || done {
		t.Fatalf("retired in spite of the decision: %v", err)
	}
	st, done, err := roles.On(s).RetirePublisher("pub", []peer.ID{"own", "taken"}, gone, storetest.Time, func(rows.PublisherState) bool { return true })
	if err != nil || !done || st.Phase != rows.PhaseRemoved || st.Removals != 1 || !slices.Equal(st.Addrs, []string{"/dns/pub"}) {
		t.Fatalf("retired %+v, %v, %v", st, done, err)
	}
	check := func(s *state.State) {
		t.Helper()
		storetest.Must(t, storetest.Sound(s))
		for mh, want := range map[uint64]int{1: 1, 2: 1, 3: 0, 4: 1} {
			if v, err := records.On(s).Find(storetest.MH(mh)); err != nil || len(v) != want {
				t.Errorf("multihash %d: %v, %v", mh, v, err)
			}
		}
		if a := chains.On(s).PublisherAddrs("pub"); len(a) != 0 {
			t.Errorf("addresses of a removed publisher: %v", a)
		}
		if states, err := chains.On(s).PublisherStates(); err != nil || states["pub"].Removals != 1 {
			t.Errorf("states %v, %v", states, err)
		}
	}
	check(s)
	check(storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{})))
	all := func(peer.ID) bool { return true }
	if only, err := records.On(s).ServedOnlyBy(t.Context(), "shared", all); err != nil || !only {
		t.Errorf("shared when all are gone: %v, %v", only, err)
	}
}

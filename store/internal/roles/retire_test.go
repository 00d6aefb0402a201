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

	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestPublisherStateAndPolicySurviveACrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	want := rows.PublisherState{Phase: rows.PhaseInactive, Contact: storetest.Time, Silent: time.Hour, PollInterval: -1}
	_, err := s.Chains.UpdatePublisherState("pub", func(st *rows.PublisherState) { *st = want })
	storetest.Must(t, err)
	storetest.Must(t, s.Roles.SetPolicy([]byte(`{"a":1}`)))
	if err := s.Roles.SetPolicy([]byte(`{`)); !errors.Is(err, rows.ErrInvalid) {
		t.Errorf("policy that is no JSON: %v", err)
	}
	again := storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	states, err := again.Chains.PublisherStates()
	storetest.Must(t, err)
	same := cmp.Comparer(func(a, b cid.Cid) bool { return a == b })
	if diff := cmp.Diff(map[peer.ID]rows.PublisherState{"pub": want}, states, same); diff != "" {
		t.Error(diff)
	}
	if b, err := again.Roles.Policy(); err != nil || string(b) != `{"a":1}` {
		t.Errorf("policy %s, %v", b, err)
	}
	storetest.Must(t, storetest.Sound(again.State))
}

// TestRetiredPublisherTakesOnlyItsOwnContent checks that retiring a publisher keeps what another publisher has advertised for the same
// provider.
func TestRetiredPublisherTakesOnlyItsOwnContent(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	other, pub := storetest.NewChain("other", "shared"), storetest.NewChain("pub", "shared")
	storetest.Write(t, s, other.Next("a", "m0"), storetest.Content, storetest.MH(1))
	storetest.Write(t, s, pub.Next("b", "m1"), storetest.Content, storetest.MH(2))
	pub.Provider, other.Provider = "own", "foreign"
	storetest.Write(t, s, pub.Next("c", "m2"), storetest.Content, storetest.MH(3))
	storetest.Write(t, s, other.Next("d", "m3"), storetest.Content, storetest.MH(4))
	storetest.Must(t, s.Chains.SetPublisherAddrs("pub", []string{"/dns/pub"}), s.Sync())
	by, err := records.On(s.State).ProvidersByPublisher()
	storetest.Must(t, err)
	slices.Sort(by["pub"])
	if diff := cmp.Diff(map[peer.ID][]peer.ID{"pub": {"own", "shared"}, "other": {"foreign"}}, by); diff != "" {
		t.Error(diff)
	}

	_, done, err := s.Roles.RetirePublisher("pub", storetest.Time, func(rows.PublisherState) bool { return false })
	if err != nil || done {
		t.Fatalf("retired in spite of the decision: %v", err)
	}
	st, done, err := s.Roles.RetirePublisher("pub", storetest.Time, func(rows.PublisherState) bool { return true })
	if err != nil || !done || st.Phase != rows.PhaseRemoved || st.Removals != 1 || !slices.Equal(st.Addrs, []string{"/dns/pub"}) {
		t.Fatalf("retired %+v, %v, %v", st, done, err)
	}
	check := func(s *open.Layers) {
		t.Helper()
		storetest.Must(t, storetest.Sound(s.State))
		for mh, want := range map[uint64]int{1: 1, 2: 0, 3: 0, 4: 1} {
			if v, err := records.On(s.State).Find(storetest.MH(mh)); err != nil || len(v) != want {
				t.Errorf("multihash %d: %v, %v", mh, v, err)
			}
		}
		for id, want := range map[peer.ID]bool{"own": false, "shared": true, "foreign": true} {
			if _, ok, err := records.On(s.State).Provider(id); err != nil || ok != want {
				t.Errorf("provider %s: got listed = %v, %v; want %v", string(id), ok, err, want)
			}
		}
		if a := s.Chains.PublisherAddrs("pub"); len(a) != 0 {
			t.Errorf("addresses of a removed publisher: %v", a)
		}
		if states, err := s.Chains.PublisherStates(); err != nil || states["pub"].Removals != 1 {
			t.Errorf("states %v, %v", states, err)
		}
	}
	check(s)
	storetest.Must(t, s.Sync())
	check(storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{})))
}

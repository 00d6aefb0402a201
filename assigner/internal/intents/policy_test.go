package intents

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// Indexers and frontends read the policy from the entries, so both readings must agree.
func TestEntriesCarryTheDenials(t *testing.T) {
	listed, err := DecodePeer("12D3KooWA9dDd3UYmBzXhAKW6YV5j6Y9qSSSmQ4LVZsLsDhr3SZk")
	if err != nil {
		t.Fatal(err)
	}
	s, _ := Open("")
	for i, change := range []func(*Requests) error{
		func(in *Requests) error { return in.SetAllowed(listed, false) },
		func(in *Requests) error {
			in.Policy = Policy{Deny: true}
			return nil
		},
		func(in *Requests) error { return in.SetAllowed(listed, true) },
		func(in *Requests) error { return in.SetAllowed(listed, false) },
	} {
		mustChange(t, s, change)
		for _, id := range []peer.ID{listed, "other"} {
			if got, want := s.Policy().Denies(id), !s.Current().Policy.Allows(id); got != want {
				t.Errorf("after change %d, Denies(%s) = %t, want %t", i, id, got, want)
			}
		}
	}
}

// An older assigner keeps entries of an unknown kind, but rejects an intents file with an unknown keyword.
func TestBlockIsStoredOutsideTheIntentsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	s, err := Open(file)
	if err != nil {
		t.Fatal(err)
	}
	const key = poolpolicy.BlockPrefix + "12D3KooWA9dDd3UYmBzXhAKW6YV5j6Y9qSSSmQ4LVZsLsDhr3SZk"
	if err := s.Merge(poolstate.Set{key: {Stamp: clockStamp(), Value: poolpolicy.Hide}}); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(file); err != nil || string(content) != string(Requests{}.text()) {
		t.Errorf("the intents file has %q, %v; want only the header", content, err)
	}
	if s, err = Open(file); err != nil || len(s.Policy().Blocked()) != 1 {
		t.Errorf("after a restart, got the blocks %v, %v; want one", s.Policy().Blocked(), err)
	}
}

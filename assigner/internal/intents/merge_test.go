package intents

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

func numberedPeer(n int) peer.ID {
	h, _ := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1)
	return peer.ID(h)
}

func memberAt(host string) admin.PoolLine {
	return admin.PoolLine{PoolMember: admin.PoolMember{Find: host + ":1", Ingest: host + ":2", Admin: host + ":3"}}
}

func mustOpen(t *testing.T, cfg Config) *Store {
	t.Helper()
	s, err := OpenConfig(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustChange(t *testing.T, s *Store, f func(*Requests) error) {
	t.Helper()
	if err := s.Change(f); err != nil {
		t.Fatal(err)
	}
}

// exchange merges the stores into each other.
func exchange(t *testing.T, a, b *Store) {
	t.Helper()
	ofA, _ := a.Entries()
	ofB, _ := b.Entries()
	if err := errors.Join(a.Merge(ofB), b.Merge(ofA)); err != nil {
		t.Fatal(err)
	}
}

func TestRandomCommandsAtTwoAssignersConverge(t *testing.T) {
	seed := seedtest.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	stores := []*Store{mustOpen(t, Config{}), mustOpen(t, Config{})}
	for range 2000 {
		n, on := r.IntN(3), r.IntN(2) == 0
		id, member := numberedPeer(n), memberAt(fmt.Sprint("http://host", n))
		commands := []func(*Requests) error{
			func(in *Requests) error { return in.Add(member) },
			func(in *Requests) error { return in.Remove(Removal{Admin: member.Admin, Indexer: id}, on) },
			func(in *Requests) error { return in.Drain(Drain{Indexer: id, Paused: on}) },
			func(in *Requests) error { return in.Undrain(id) },
			func(in *Requests) error { return in.SetCopies(id, r.IntN(3)) },
			func(in *Requests) error { return in.Pin(id, []peer.ID{id}[:r.IntN(2)]) },
			func(in *Requests) error { return in.SetName(Name{id, "a name"[:r.IntN(7)]}) },
			func(in *Requests) error { return in.SetAllowed(id, on) },
			func(in *Requests) error { return in.AddExemption(Exemption{Indexer: id}) },
			func(in *Requests) error { in.Policy = Policy{Deny: on}; return nil },
			func(in *Requests) error { in.NoRebalance = on; return nil },
		}
		s := stores[r.IntN(2)]
		_ = s.Change(commands[r.IntN(len(commands))]) // some commands are rejected
		if r.IntN(5) > 0 {
			continue
		}
		exchange(t, stores[0], stores[1])
		a, b := stores[0].Current().values(), stores[1].Current().values()
		if fmt.Sprint(a) != fmt.Sprint(b) {
			t.Fatalf("after an exchange, one assigner has\n%s\nand the other\n%s", stores[0].Current().text(), stores[1].Current().text())
		}
	}
}

func TestCommandWinsOverOneFromAClockThatIsAhead(t *testing.T) {
	ahead := poolstate.Set{"rebalance": {Stamp: 2 * clockStamp(), Value: "rebalance off"}}
	s := mustOpen(t, Config{})
	if err := s.Merge(ahead); err != nil || !s.Current().NoRebalance {
		t.Fatalf("the entry was not merged: %v", err)
	}
	mustChange(t, s, func(in *Requests) error { in.NoRebalance = false; return nil })
	if err := s.Merge(ahead); err != nil || s.Current().NoRebalance {
		t.Errorf("the later command was lost (error %v)", err)
	}
}

func TestConcurrentChangeOfThePolicyDoesNotInvertAnException(t *testing.T) {
	a, b, id := mustOpen(t, Config{}), mustOpen(t, Config{}), numberedPeer(1)
	mustChange(t, a, func(in *Requests) error { return in.SetAllowed(id, false) })
	mustChange(t, b, func(in *Requests) error { in.Policy.Deny = true; return nil })
	exchange(t, a, b)
	if a.Current().Policy.Allows(id) || b.Current().Policy.Allows(id) {
		t.Error("a publisher that both commands deny is allowed")
	}
}

func TestEditedFileAppliesToThePoolAndAnOldFileDoesNot(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	s, other := mustOpen(t, Config{File: file}), mustOpen(t, Config{})
	mustChange(t, s, func(in *Requests) error { return in.Drain(Drain{Indexer: numberedPeer(1)}) })
	backup := s.Current().text()
	exchange(t, s, other)

	if err := os.WriteFile(file, []byte(version+"\nrebalance off\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	exchange(t, mustOpen(t, Config{File: file}), other)
	if in := other.Current(); len(in.Drains) > 0 || !in.NoRebalance {
		t.Errorf("after the edit, the other assigner has\n%s", in.text())
	}

	restored := filepath.Join(t.TempDir(), "intents")
	if err := os.WriteFile(restored, backup, 0o600); err != nil {
		t.Fatal(err)
	}
	s = mustOpen(t, Config{File: restored})
	exchange(t, s, other)
	if in := s.Current(); len(in.Drains) > 0 || !in.NoRebalance {
		t.Errorf("an assigner that started from an old backup has\n%s", in.text())
	}
}

func TestTokenFileIsUsedOnlyForMembersThatAnAssignerAdded(t *testing.T) {
	cfg := Config{ReadToken: func(file string) (string, error) { return "the secret in " + file, nil }}
	a, b := mustOpen(t, cfg), mustOpen(t, cfg)
	genuine := memberAt("http://genuine")
	genuine.TokenFile = "/etc/token"
	mustChange(t, a, func(in *Requests) error { return in.Add(genuine) })
	entries, _ := a.Entries()
	altered := entries[addKey(genuine)]
	altered.Value = strings.ReplaceAll(altered.Value, "genuine", "other")
	if err := b.Merge(entries.Merge(poolstate.Set{"add http://other:3": altered})); err != nil {
		t.Fatal(err)
	}
	added := b.Current().Added
	if len(added) != 2 || added[0].String() != genuine.String() || added[1].TokenFile != "" {
		t.Errorf("got members %v, want the token file at the genuine one only", added)
	}
}

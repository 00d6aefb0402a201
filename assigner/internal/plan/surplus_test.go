package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// TestRestartRequiresReplicasOnOtherIndexers checks that an indexer may restart only if other indexers have each of its chains, up to
// the last ad that it has applied. Those indexers must be reachable and not draining.
func TestRestartRequiresReplicasOnOtherIndexers(t *testing.T) {
	height := func(n uint64) func(*Indexer) {
		return func(ix *Indexer) { ix.Held[0].Height = n }
	}
	for _, c := range []struct {
		what   string
		x      Indexer
		others []Indexer
		copies int
		want   string // the publishers that would have too few replicas
	}{
		{"two copies", ours("x", "p"), []Indexer{ours("y", "p")}, 1, "[]"},
		{"one copy", ours("x", "p"), []Indexer{ours("y", "")}, 1, "[p]"},
		{"one copy will do", ours("x", "p"), []Indexer{ours("y", "")}, 0, "[]"},
		{"two others are wanted", ours("x", "p"), []Indexer{ours("y", "p")}, 2, "[p]"},
		{"the other does not answer", ours("x", "p"), []Indexer{down(ours("y", "p"))}, 1, "[p]"},
		{"the other is drained", ours("x", "p"), []Indexer{but(ours("y", "p"), func(ix *Indexer) { ix.Draining = true })}, 1, "[p]"},
		{"the other is behind", ours("x", "p"), []Indexer{but(ours("y", "p"), height(4))}, 1, "[p]"},
		{"it has more than up to its mark", but(ours("x", "p"), func(ix *Indexer) { ix.Held[0].Top = 6 }), []Indexer{ours("y", "p")}, 1, "[p]"},
		{"the others have a part each", ours("x", "p"), []Indexer{ours("y", "p:-4"), ours("z", "p:4")}, 1, "[]"},
		{"another one leans on it", ours("x", "p"), []Indexer{but(ours("y", "p"), func(ix *Indexer) { ix.Held[0].LeansOn = ids("x") })}, 1, "[p]"},
		{"no indexer has fetched anything", but(ours("x", "p"), height(0)), []Indexer{but(ours("y", "p"), height(0))}, 1, "[]"},
		{"the other has fetched nothing", ours("x", "p"), []Indexer{but(ours("y", "p"), height(0))}, 1, "[p]"},
		{"it has nothing", ours("x", ""), []Indexer{ours("y", "p")}, 1, "[]"},
	} {
		v := View{Indexers: append([]Indexer{c.x}, c.others...), Replication: 2}
		if got := fmt.Sprint(rawIDs(newTally(v).lackingCopies("x", c.copies, 0))); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

// rawIDs is the inverse of ids: it converts peer IDs back to words.
func rawIDs(ids []peer.ID) (words []string) {
	for _, id := range ids {
		words = append(words, string(id))
	}
	return words
}

// TestPlanKeepsPublishersOfHeldIndexer checks that a restarting indexer keeps its publishers and gets no new ones, like an
// indexer that is down.
func TestPlanKeepsPublishersOfHeldIndexer(t *testing.T) {
	resting := but(ours("x", "p q"), func(ix *Indexer) { ix.Reachable, ix.Resting = false, true })
	v := View{Indexers: []Indexer{resting, ours("y", "p q"), ours("z", "")}, Wanted: ids("new"), Replication: 2, Moves: -1}
	if got := text(Plan(v)); got != "new>y new>z" && got != "new>z new>y" {
		t.Errorf("plan %q, want only what is new placed, at the others", got)
	}
	v.Indexers[0].Frozen, v.Indexers[0].Reachable = true, true
	if got := text(Plan(v)); !strings.Contains(got, "p>z<x") {
		t.Errorf("plan %q of one that is frozen, want handoffs", got)
	}
}

// TestDrainMovesNothingWhilePaused checks that an indexer whose drain is paused keeps its publishers and gets no new ones.
func TestDrainMovesNothingWhilePaused(t *testing.T) {
	paused := but(ours("x", "p"), func(ix *Indexer) { ix.NoNew = true })
	v := View{Indexers: []Indexer{paused, ours("y", "")}, Wanted: ids("new"), Replication: 1}
	if got := text(Plan(v)); got != "new>y" {
		t.Errorf("plan %q", got)
	}
}

// TestCopyIncludesWhatPublisherNoLongerServes covers a draining indexer with off-chain content, which the publisher no longer serves. The
// indexer must keep that content until another indexer has copied it.
func TestCopyIncludesWhatPublisherNoLongerServes(t *testing.T) {
	has := func(id peer.ID, offChain bool) Indexer {
		return Indexer{ID: id, Reachable: true, Held: []Held{{Publisher: "p", Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "9", Height: 9, Current: true, OffChain: offChain}}}
	}
	for _, offChain := range []bool{false, true} {
		v := View{Replication: 1, Indexers: []Indexer{has("A", offChain), has("B", true)}}
		v.Indexers[0].Draining = true
		want := Step{Kind: Release, Publisher: "p", Indexer: "A", Why: ReasonDrain}
		if offChain {
			want = Step{Kind: Backfill, Publisher: "p", Indexer: "B", Why: ReasonLeft}
		}
		if d := Decide(v); !slices.Equal(d.Steps, []Step{want}) || d.Stuck["A"] > 0 || (len(Needing(v, "A")) > 0) != offChain {
			t.Errorf("off the chain %v: steps %v, stuck %v, needing %v", offChain, d.Steps, d.Stuck, Needing(v, "A"))
		}
		v.Indexers[1].Held[0].Filling = true
		if d := Decide(v); offChain && (len(d.Steps) > 0 || d.Stuck["A"] > 0) {
			t.Errorf("while it is copied: steps %v, stuck %v", d.Steps, d.Stuck)
		}
	}
}

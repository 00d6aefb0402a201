package plan

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

func TestOffChainContentIsReplicated(t *testing.T) {
	indexer := func(id peer.ID, role admin.Role, r admin.Range, parts []string) Indexer {
		h := Held{Publisher: "p", Role: role, Ranges: []admin.Range{r}, Mark: "9", Height: 9, Current: true}
		h.OffChain, h.OffChainParts = len(parts) > 0, parts
		return Indexer{ID: id, Reachable: true, Held: []Held{h}}
	}
	owner := func(id peer.ID, parts ...string) Indexer { return indexer(id, admin.RoleOwner, admin.Range{}, parts) }
	holder := func(id peer.ID, parts ...string) Indexer {
		return indexer(id, admin.RoleHolder, admin.Range{To: "5"}, parts)
	}
	successor := func(id peer.ID, parts ...string) Indexer {
		return indexer(id, admin.RoleOwner, admin.Range{From: "5"}, parts)
	}
	down := func(ix Indexer) Indexer {
		ix.Reachable = false
		return ix
	}
	filling := func(ix Indexer) Indexer {
		ix.Held[0].Filling = true
		return ix
	}
	for name, tc := range map[string]struct {
		indexers []Indexer
		want     peer.ID // the indexer that must copy the off-chain content; empty if no step is expected
	}{
		"same names":               {[]Indexer{owner("A", "x"), owner("B", "x")}, ""},
		"one replica":              {[]Indexer{owner("A", "x"), owner("B")}, "B"},
		"one of two parts":         {[]Indexer{owner("A", "x"), owner("B", "x", "y")}, "A"},
		"no names":                 {[]Indexer{owner("A", ""), owner("B", "")}, "B"},
		"a holder is a replica":    {[]Indexer{owner("A", "x"), holder("B", "x"), successor("C")}, ""},
		"complete owner preferred": {[]Indexer{successor("A"), holder("B", "x"), owner("C")}, "C"},
		"source down":              {[]Indexer{down(owner("A", "x")), owner("B")}, ""},
		"copy in progress":         {[]Indexer{owner("A", "x"), filling(owner("B", "y"))}, ""},
	} {
		steps := Plan(View{Replication: 2, Indexers: tc.indexers})
		want := Step{Kind: Backfill, Publisher: "p", Indexer: tc.want, Why: ReasonOffChain}
		if tc.want == "" && len(steps) > 0 || tc.want != "" && (len(steps) != 1 || steps[0] != want) {
			t.Errorf("%s: got the steps %v, want a copy by %q", name, steps, string(tc.want))
		}
	}
}

func TestCleanupKeepsTheReplicasOfOffChainContent(t *testing.T) {
	indexer := func(id peer.ID, role admin.Role, r admin.Range, parts ...string) Indexer {
		h := Held{Publisher: "p", Role: role, Ranges: []admin.Range{r}, Mark: "9", Height: 9, Current: true}
		h.OffChain, h.OffChainParts = len(parts) > 0, parts
		return Indexer{ID: id, Reachable: true, Held: []Held{h}}
	}
	v := View{Replication: 2, Indexers: []Indexer{
		indexer("A", admin.RoleOwner, admin.Range{}, "x"),
		indexer("B", admin.RoleOwner, admin.Range{}),
		indexer("C", admin.RoleHolder, admin.Range{To: "5"}, "x"),
	}}
	if steps := Surplus(v); len(steps) > 0 {
		t.Errorf("with two replicas of the part: got the steps %v, want none", steps)
	}
	v.Indexers[1] = indexer("B", admin.RoleOwner, admin.Range{}, "x")
	if steps := Surplus(v); len(steps) != 1 || steps[0].Indexer != "C" {
		t.Errorf("with three replicas of the part: got the steps %v, want a release by C", steps)
	}
}

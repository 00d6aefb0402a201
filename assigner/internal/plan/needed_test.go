package plan

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// withSegment returns an indexer that has applied the 10 entries of the only segment of a publisher, and has that many of its items.
func withSegment(id peer.ID, role segment.Role, items uint32) Indexer {
	holding := segment.Holding{Applied: 10, Have: items, Needs: items, Items: items, Bytes: 100 * uint64(items)}
	h := Held{Publisher: "p", IsOwner: role == segment.Owner, HasLog: true}
	if h.IsOwner {
		holding.Live = 10
	}
	h.Log = segment.Report{Role: role, Segments: segment.Holdings{{Born: 1}: holding}}
	return Indexer{ID: id, Reachable: true, SegmentRoom: -1, Held: []Held{h}}
}

func TestIndexerIsNeeded(t *testing.T) {
	owner := func(id peer.ID, items uint32) Indexer { return withSegment(id, segment.Owner, items) }
	holder := withSegment("a", segment.Holder, 10)
	draining := owner("a", 10)
	draining.Draining = true
	for _, test := range []struct {
		name     string
		indexers []Indexer
		isNeeded bool
	}{
		{"one of two replicas", []Indexer{owner("a", 10), owner("b", 10)}, true},
		{"the only complete replica", []Indexer{owner("a", 10), owner("b", 4), owner("c", 0)}, true},
		{"a draining one of two replicas", []Indexer{draining, owner("b", 10)}, false},
		{"a draining complete replica", []Indexer{draining, owner("b", 4)}, true},
		{"the only holder", []Indexer{holder, owner("b", 0), owner("c", 0)}, true},
		{"a surplus holder", []Indexer{holder, owner("b", 10), owner("c", 10)}, false},
		{"a surplus owner", []Indexer{owner("a", 10), owner("b", 10), owner("c", 10)}, false},
	} {
		v := View{Indexers: test.indexers, Replication: 2}
		if got := Needing(v, "a"); len(got) > 0 != test.isNeeded {
			t.Errorf("removing %s: got %q, want a refusal: %t", test.name, got, test.isNeeded)
		}
	}
}

func TestPinnedContentAsksForNoMachine(t *testing.T) {
	pinned := withSegment("a", segment.Owner, 10)
	pinned.Draining, pinned.Presets = true, []peer.ID{"p"}
	v := View{Indexers: []Indexer{pinned, {ID: "b", Reachable: true, SegmentRoom: -1}}, Bound: []peer.ID{"p"}, Replication: 1}
	if d := Decide(v); d.Unfilled.Publishers > 0 || d.Unfilled.Bytes > 0 || d.Stuck["a"] != 1 {
		t.Errorf("got %+v without room and the stuck drains %v, want only a stuck drain", d.Unfilled, d.Stuck)
	}
}

func TestForeignIndexerIsNeeded(t *testing.T) {
	indexers := []Indexer{withSegment("a", segment.Owner, 10), withSegment("b", segment.Owner, 10), withSegment("c", segment.Owner, 10)}
	indexers[0].SecretID, indexers[1].SecretID, indexers[2].SecretID = "other", "common", "common"
	if got := Needing(View{Indexers: indexers, Replication: 2}, "a"); len(got) != 1 {
		t.Errorf("got %q, want its publisher", got)
	}
}

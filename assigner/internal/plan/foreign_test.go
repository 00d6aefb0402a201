package plan

import (
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

func TestForeignMembers(t *testing.T) {
	const p = peer.ID("publisher")
	// member returns storetheindex if the secret is empty.
	member := func(id peer.ID, secret string, changes ...func(*Indexer)) Indexer {
		ix := Indexer{ID: id, SecretID: secret, Plain: secret == "", Reachable: true, Room: -1, SegmentRoom: -1}
		for _, change := range changes {
			change(&ix)
		}
		return ix
	}
	has := func(mark string, bytes uint64) func(*Indexer) {
		return func(ix *Indexer) {
			h := Held{Publisher: p, IsOwner: true, Chain: ChainProgress{Mark: mark, IsCurrent: true}}
			if !ix.Plain {
				own := segment.Holding{Applied: 1, Live: 1, Have: 1, Needs: 1, Items: 1, LiveItems: 1, Bytes: bytes}
				id := segment.ID{Born: 1, Nonce: uint64(ix.SecretID[0])}
				h.Log, h.HasLog = segment.Report{Role: segment.Owner, Segments: segment.Holdings{id: own}}, true
			}
			ix.Held = []Held{h}
		}
	}
	frozen := func(ix *Indexer) { ix.Frozen = true }
	draining := func(ix *Indexer) { ix.Draining = true }
	continuesA := func(ix *Indexer) { ix.Held[0].Chain.Continued = "a" }
	tests := map[string]struct {
		indexers []Indexer
		want     []Step
	}{
		"a new publisher":     {[]Indexer{member("a", "")}, []Step{{Kind: Assign, Indexer: "a"}}},
		"one owner is enough": {[]Indexer{member("a", "", has("1", 0)), member("b", "x")}, nil},
		"a handoff": {
			[]Indexer{member("a", "", has("1", 0), frozen), member("b", "")}, []Step{{Kind: Handoff, Indexer: "b", From: "a"}},
		},
		"a finished handoff": {
			[]Indexer{member("a", "", has("1", 0), frozen), member("b", "", has("1", 0), continuesA), member("c", "")}, nil,
		},
		"a successor does not replace its predecessor": {
			[]Indexer{member("a", "", has("1", 0), frozen, draining), member("b", "", has("1", 0), continuesA), member("c", "x")},
			[]Step{{Kind: Assign, Indexer: "c"}},
		},
		"a drain waits for the checkpoint": {[]Indexer{member("a", "", has("2", 0), draining), member("b", "x", has("1", 9))}, nil},
		"a drain ends": {
			[]Indexer{member("a", "", has("2", 0), draining), member("b", "x", has("2", 9))}, []Step{{Kind: Release, Indexer: "a"}},
		},
		"content that the chain no longer has": {
			[]Indexer{member("a", "x", has("2", 8)), member("b", "y", has("2", 9), draining)}, nil,
		},
		"storetheindex does not stand in": {[]Indexer{member("a", "x", has("2", 9), draining), member("b", "", has("2", 0))}, nil},
		"a copy is preferred": {
			[]Indexer{member("a", ""), member("b", "x", has("2", 9), draining), member("c", "x")}, []Step{{Kind: Assign, Indexer: "c"}},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			d := Decide(View{Indexers: test.indexers, Wanted: []peer.ID{p}, Replication: 1})
			isSame := func(got, want Step) bool {
				return got.Kind == want.Kind && got.Indexer == want.Indexer && got.From == want.From
			}
			if !slices.EqualFunc(d.Steps, test.want, isSame) || len(d.Work) > 0 && len(test.want) == 0 {
				t.Errorf("got the steps %+v and the work %+v, want %+v", d.Steps, d.Work, test.want)
			}
		})
	}
}

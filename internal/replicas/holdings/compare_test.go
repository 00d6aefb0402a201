package holdings

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
)

var only = segment.ID{Born: 1}

// owner returns the replica of an owner that has all items of its log.
func owner(id peer.ID, items uint32) Replica {
	segments := segment.Holdings{only: {Applied: items, Live: items, Have: items, Needs: items, Items: items}}
	log := &admin.Log{Report: segment.Report{Role: segment.Owner, Segments: segments}}
	return Replica{Indexer: id, CoveredPublisher: &admin.CoveredPublisher{Role: admin.RoleOwner, Log: log}}
}

func TestCompareNamesTheCause(t *testing.T) {
	for _, c := range []struct {
		name   string
		items  uint32 // of the other replica; the needed one has 5
		change func(needed, other *Replica)
		want   Result
	}{
		{name: "equal", items: 5},
		{name: "behind", items: 3, want: Result{Cause: Behind, Indexer: "b", Has: 3, Of: 5}},
		{name: "keeping up with the reader", items: 3, change: func(needed, other *Replica) { needed.Log.Open, other.MayLag = only, true }},
		{name: "behind in a sealed segment", items: 3, change: func(_, other *Replica) { other.MayLag = true },
			want: Result{Cause: Behind, Indexer: "b", Has: 3, Of: 5}},
		{name: "unavailable", items: 5, change: func(_, other *Replica) { other.Unavailable = true },
			want: Result{Cause: Unavailable, Indexer: "b"}},
		{name: "damaged", items: 5, change: func(_, other *Replica) { other.Damaged = true }, want: Result{Cause: Damaged, Indexer: "b"}},
		{name: "leaving", items: 5, change: func(_, other *Replica) { other.Leaving = true }, want: Result{Cause: TooFew}},
		{name: "frozen", items: 5, change: func(_, other *Replica) { other.Frozen = true }, want: Result{Cause: TooFew}},
		{name: "both frozen", items: 5, change: func(needed, other *Replica) { needed.Frozen, other.Frozen = true, true }},
		{name: "the other has no log", items: 5, change: func(_, other *Replica) { other.Log = nil }, want: Result{Cause: TooFew}},
		{name: "the needed one has no log", items: 5, change: func(needed, _ *Replica) { needed.Log = nil }, want: Result{Cause: Unknown}},
	} {
		needed, other := owner("a", 5), owner("b", c.items)
		if c.change != nil {
			c.change(&needed, &other)
		}
		if got := Compare([]Replica{other}, needed, ConfirmedContent, 1); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

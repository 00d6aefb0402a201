package plan

import (
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/rejected"
)

func TestReleaseNeedsAReplicaThatIsKnownToBeComplete(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(leaving, staying *Indexer)
		want   bool
	}{
		"equal":   {func(_, _ *Indexer) {}, true},
		"damaged": {func(_, staying *Indexer) { staying.Damaged = true }, false},
		"gave up": {func(_, staying *Indexer) { staying.Held[0].GivenUp = "x" }, false},
		"both gave up the same": {func(leaving, staying *Indexer) {
			leaving.Held[0].GivenUp, staying.Held[0].GivenUp = "x", "x"
		}, true},
		"both are still counting": {func(leaving, staying *Indexer) {
			leaving.Held[0].GivenUp, staying.Held[0].GivenUp = rejected.Unknown, rejected.Unknown
		}, false},
		"compared": {func(leaving, staying *Indexer) {
			leaving.Held[0].Compared, staying.Held[0].GivenUp = []string{"x"}, "x"
		}, true},
		"gave up more since the comparison": {func(leaving, staying *Indexer) {
			leaving.Held[0].Compared, staying.Held[0].GivenUp = []string{"x"}, "y"
		}, false},
		"an indexer without a secret cannot compare": {func(leaving, staying *Indexer) {
			leaving.Compares, staying.Held[0].GivenUp = false, "x"
		}, true},
	} {
		v := View{Replication: 1, Indexers: []Indexer{
			{ID: "A", Reachable: true, Compares: true, Held: []Held{
				{Publisher: "p", Role: admin.RoleHolder, Ranges: []admin.Range{{To: "5"}}, Mark: "9", Height: 9},
			}},
			{ID: "B", Reachable: true, Compares: true, Held: []Held{
				{Publisher: "p", Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "9", Height: 9, Current: true},
			}},
		}}
		tc.change(&v.Indexers[0], &v.Indexers[1])
		cleans := len(Surplus(v)) > 0
		removable := len(Needing(v, "A")) == 0
		v.Indexers[0].Draining = true
		drains := slices.ContainsFunc(Plan(v), func(s Step) bool { return s.Kind == Release })
		if cleans != tc.want || removable != tc.want || drains != tc.want {
			t.Errorf("%s: got clean %v, remove %v and drain %v, want %v", name, cleans, removable, drains, tc.want)
		}
	}
}

// TestUnfinishedChainNeedsAReplicaWithAsManyAds uses a publisher that died during its first sync, so neither owner has a checkpoint.
// One owner may be removed or restarted only if the other has applied as many ads.
func TestUnfinishedChainNeedsAReplicaWithAsManyAds(t *testing.T) {
	owner := func(id peer.ID, applied uint64) Indexer {
		return Indexer{ID: id, Reachable: true, Held: []Held{
			{Publisher: "p", Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Loose: true, Stalled: true, Pending: 1, Above: applied},
		}}
	}
	for applied, want := range map[uint64]bool{3: true, 20: false} {
		v := View{Replication: 1, Indexers: []Indexer{owner("A", 20), owner("B", applied)}}
		if got := len(Needing(v, "A")) > 0; got != want {
			t.Errorf("B has %d of 20 ads: a removal of A is refused: got %v, want %v", applied, got, want)
		}
		if got := len(newTally(v).lackingCopies("A", 1, 64)) > 0; got != want {
			t.Errorf("B has %d of 20 ads: a restart of A must wait: got %v, want %v", applied, got, want)
		}
	}
}

package holdings

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// spanHolder returns a holder that has read a branch up to height 99, and has the spans between each two of the given heights. An
// advertisement is named by its branch and its height.
func spanHolder(id peer.ID, onBranch string, ends ...int) Replica {
	p := &admin.CoveredPublisher{Role: admin.RoleHolder, Mark: onBranch + "99", Height: 99, Top: 99}
	p.Layout = &admin.Layout{Complete: true, Heights: make(map[string]uint64)}
	name := func(height int) string {
		ad := fmt.Sprint(onBranch, height)
		p.Layout.Heights[ad] = uint64(height)
		return ad
	}
	for span := range slices.Chunk(ends, 2) {
		p.Spans = append(p.Spans, admin.Range{From: name(span[0]), To: name(span[1])})
	}
	return Replica{CoveredPublisher: p, End: branch.EndOf(id, nil, p.Mark, "", p.Height)}
}

// TestPiecesAgreeWithTheContent compares random spans, and counts the replicas of each advertisement to check the results.
func TestPiecesAgreeWithTheContent(t *testing.T) {
	const length = 12
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		randomSpan := func() (from, to int) {
			from = 1 + rng.IntN(length-1)
			return from, from + 1 + rng.IntN(length-from)
		}
		var others []Replica
		var replicas [length + 1]int
		for id := range rng.IntN(7) {
			a, b := randomSpan()
			c, d := randomSpan()
			others = append(others, spanHolder(peer.ID(fmt.Sprint(id)), "a", a, b, c, d))
			for height := range replicas {
				if a < height && height <= b || c < height && height <= d {
					replicas[height]++
				}
			}
		}
		from, to := randomSpan()
		needed, wanted := spanHolder("needed", "a", from, to), 1+rng.IntN(3)
		want := slices.Min(replicas[from+1:to+1]) >= wanted
		if got := Compare(others, needed, ConfirmedContent, wanted).Enough(); got != want {
			t.Fatalf("seed %d: got %v for %d replicas of (%d, %d], want %v; the others have %v", seed, got, wanted, from, to, want, replicas)
		}
		shortage, found := FindShortage(others, needed, wanted)
		var top int
		_, _ = fmt.Sscanf(shortage.Top, "a%d", &top) // it stays 0 without a shortage
		if found == want || found && (top <= from || top > to || replicas[top] >= wanted) {
			t.Fatalf("seed %d: got the shortage %+v for %d replicas of (%d, %d]; the others have %v", seed, shortage, wanted, from, to, replicas)
		}
	}
}

func TestPiecesNeedProof(t *testing.T) {
	withoutHeights := func(r Replica) Replica {
		r.Layout.Heights = nil
		return r
	}
	incomplete, forked, leaving := spanHolder("n", "a", 3, 5), spanHolder("o", "a", 1, 9), withoutHeights(spanHolder("l", "a", 1, 3, 5, 9))
	incomplete.Layout.Complete, forked.OffChain, leaving.Leaving = false, true, true
	needed, other, unordered := spanHolder("n", "a", 3, 5), spanHolder("o", "a", 1, 9), withoutHeights(spanHolder("o", "a", 1, 9))
	for _, test := range []struct {
		name   string
		others []Replica
		needed Replica
		scope  Scope
		want   bool
	}{
		{"heights show the order", []Replica{other}, needed, ConfirmedContent, true},
		{"nothing shows the order", []Replica{unordered}, needed, ConfirmedContent, false},
		{"an absent indexer shows the order", []Replica{unordered, leaving}, needed, ConfirmedContent, true},
		{"an absent indexer has the content", []Replica{leaving}, spanHolder("n", "a", 1, 3), ConfirmedContent, false},
		{"the heights are on another branch", []Replica{spanHolder("o", "b", 1, 9)}, needed, ConfirmedContent, false},
		{"the other has followed a fork", []Replica{forked}, needed, ConfirmedContent, false},
		{"the spans omit content", []Replica{other}, incomplete, ConfirmedContent, false},
		{"a deletion would leave no whole replica", []Replica{other}, needed, AllContent, false},
	} {
		if got := Compare(test.others, test.needed, test.scope, 1).Enough(); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestEqualProgressDoesNotReplaceUncountedSpans(t *testing.T) {
	owner := func(spans ...admin.Range) Replica {
		return Replica{CoveredPublisher: &admin.CoveredPublisher{
			Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "a1", Height: 1, Spans: spans, Layout: &admin.Layout{Uncounted: spans},
		}}
	}
	holder := spanHolder("h", "a", 3, 5)
	if Compare([]Replica{owner()}, owner(holder.Spans...), ConfirmedContent, 1).Enough() {
		t.Error("an owner without the span replaces one that has it")
	}
	if result := Compare([]Replica{owner(), holder}, owner(holder.Spans...), ConfirmedContent, 1); !result.Enough() {
		t.Errorf("together with a holder of the span: got %+v, want a replica", result)
	}
}

// Package holdings counts the complete replicas of a publisher's chain that a set of indexers has. The assigner uses
// the count for planning, and frontends use it to decide whether a response is complete without some indexers.
package holdings

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// ReliedOn is how long frontends rely on the last coverage report of a frozen indexer, unless it has a longer hold.
const ReliedOn = 10 * time.Second

// Part is what one indexer has of a publisher's chain.
type Part struct {
	Ranges []admin.Range
	Height uint64 // number of ads in the chain up to the indexer's mark
	Empty  bool   // the indexer has a role for the publisher, but no ad yet
	Leans  bool   // the ranges lack content that another indexer has; see admin.PublisherRole.LeansOn
}

// Copies returns the number of replicas of stretch that the parts form, up to most. The zero stretch is the whole
// chain. Parts with Leans set are ignored, as are the open ranges of indexers that are empty or below height.
//
// A replica is a path along ranges, and each range belongs to at most one replica:
//
//	genesis ──A──► M1 ──C──► growing        two copies; without A it is one,
//	genesis ──────────B────► growing        for C alone is not a whole one
func Copies(parts []Part, stretch admin.Range, height uint64, most int) int {
	var edges []edge
	for _, p := range parts {
		for _, r := range p.Ranges {
			if !p.Leans && (r.To != "" || p.Height >= height && !p.Empty) {
				edges = append(edges, edgeOf(r))
			}
		}
	}
	n := 0
	for n < most && augment(edges, edgeOf(stretch), make(map[point]bool)) {
		n++
	}
	return n
}

// point is a node of the range graph: an ad, or the growing end of the chain. The zero point is the genesis.
type point struct {
	ad      string
	growing bool
}

// edge is a range, as a directed edge between two points.
type edge struct{ from, to point }

func edgeOf(r admin.Range) edge {
	return edge{point{ad: r.From}, point{ad: r.To, growing: r.To == ""}}
}

// augment finds a path from want.from to want.to, and reverses its edges so that a later path can reassign them. This
// is one step of the Ford-Fulkerson algorithm with unit capacities.
func augment(edges []edge, want edge, seen map[point]bool) bool {
	if want.from == want.to {
		return true
	}
	seen[want.from] = true
	for n, e := range edges {
		if e.from == want.from && !seen[e.to] && augment(edges, edge{e.to, want.to}, seen) {
			edges[n] = edge{e.to, e.from}
			return true
		}
	}
	return false
}

// OffChainCovered reports whether all off-chain content with these names (see
// admin.PublisherRole.OffChainParts) is among the names that other indexers report. Content without a
// name cannot be compared, and is never covered.
func OffChainCovered(names, elsewhere []string) bool {
	missing := func(name string) bool { return name == "" || !slices.Contains(elsewhere, name) }
	return len(names) > 0 && !slices.ContainsFunc(names, missing)
}

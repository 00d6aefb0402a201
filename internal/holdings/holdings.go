// Package holdings tells how many whole copies of a publisher's chain some indexers
// have. The assigner plans by it, and frontends decide by it which indexers an answer
// can do without.
package holdings

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// ReliedOn is how long frontends do without a frozen indexer by what it last said that it has, if it
// is not held for longer.
const ReliedOn = 10 * time.Second

// Part is what one indexer has of a publisher's chain.
type Part struct {
	Ranges []admin.Range
	Height uint64 // ads of the chain up to the indexer's mark
	Empty  bool   // it was given the publisher, and has no ad of it yet
	Leans  bool   // it left out what another indexer had, as those of commit 50c7eec did
}

// Copies counts the copies of a stretch of the chain that the parts make up, and
// stops at most. The zero stretch is the whole chain. Parts that lean do not count, nor do
// ranges that grow, of indexers that have not come up to height or have nothing.
//
// A copy is a path along ranges, and no range is in two of them:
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

// point is an ad, or the growing end of the chain. The genesis is the empty one.
type point struct {
	ad      string
	growing bool
}

// edge is a range as a way from one point to another.
type edge struct{ from, to point }

func edgeOf(r admin.Range) edge {
	return edge{point{ad: r.From}, point{ad: r.To, growing: r.To == ""}}
}

// augment finds one more path that leads where want does, and turns its edges round. So a later
// path may give back ranges of this one: this is the method of Ford and Fulkerson, for
// edges of capacity one.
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

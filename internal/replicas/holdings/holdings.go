// Package holdings compares what the indexers of a pool store. [Compare] decides whether some indexers have another's content,
// for lookups, repairs, drains, upgrades and health. [Copies] assembles replicas from ranges of a chain. The timers on which
// these decisions depend are in timers.go.
package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// Part describes the ranges of a publisher's chain that one indexer stores.
type Part struct {
	Ranges []admin.Range
	// Spans and Borrowed are the same as in admin.PublisherRole.
	Spans, Borrowed []admin.Range
	// Layout may be nil. It shows only the order of advertisements, and its runs do not count as content.
	Layout *admin.Layout

	Height uint64 // number of ads in the chain up to the indexer's checkpoint
	Empty  bool   // the indexer is assigned the publisher, but has no ad yet
	// LacksContent is true if some content is missing from the ranges and is stored on another indexer; see
	// admin.PublisherRole.LeansOn.
	LacksContent bool
}

// OrderOf returns the field Order of a layout, which may be nil.
func OrderOf(l *admin.Layout) []string {
	if l == nil {
		return nil
	}
	return l.Order
}

// Copies counts how many replicas of the wanted chain range can be assembled from the ranges that the indexers store.
// The zero Range means the whole chain. Counting stops at the limit.
//
// An indexer whose ranges have missing content (Part.LacksContent) is ignored. A range without an end is ignored if its
// indexer has no ads, has not reached the given height, or has borrowed a range that no indexer has to spare.
//
// A replica is a sequence of adjoining ranges, and each range belongs to at most one replica:
//
//	genesis ──A──► M1 ──C──► growing        A and C form one replica, and B another.
//	genesis ──────────B────► growing        Without A, only B is a complete replica.
func Copies(parts []Part, wanted admin.Range, height uint64, limit int) int {
	return countReplicas(parts, nil, wanted, height, limit)
}

// OverlappingCopies is like Copies for the whole chain, but the ranges of a replica may also overlap. An overlap can be recognized
// only if the order of the advertisements is known. Each range shows that order for its two ends, and so do the layouts and the extra
// ranges, whose content does not count:
//
//	genesis ─────A─────► M2                 A and B form a replica,
//	              M1 ───────B───► growing   if any range leads from M1 to M2.
func OverlappingCopies(parts []Part, extra []admin.Range, height uint64, limit int) int {
	var back []edge
	ranges := slices.Clone(extra)
	for _, p := range parts {
		ranges = append(ranges, p.Precedences()...)
	}
	for _, r := range ranges {
		if r.From != "" && r.To != "" {
			// Going back needs no content, so every replica may do it.
			back = append(back, slices.Repeat([]edge{{point{ad: r.To}, point{ad: r.From}}}, limit)...)
		}
	}
	return countReplicas(parts, back, admin.Range{}, height, limit)
}

// countReplicas implements Copies with some additional edges. If several owners have borrowed the same range, it may suffice for only one
// of them, and not all may have the rest of the chain. Each borrower therefore gets the first choice in turn.
func countReplicas(parts []Part, additional []edge, wanted admin.Range, height uint64, limit int) (most int) {
	for first, p := range parts {
		if first > 0 && (most == limit || len(p.Borrowed) == 0) {
			continue
		}
		rotated := append(slices.Clip(parts[first:]), parts[:first]...)
		most = max(most, countPaths(append(edgesOf(rotated, height, wanted.To == ""), additional...), wanted, limit))
	}
	return most
}

// IndependentCopies is like Copies for the whole chain, but counts only replicas of which the loss of one indexer destroys at most one.
// Two replicas can use different ranges of the same indexer, and the other ranges replace them only if they are known to overlap:
//
//	genesis ──A──► M1     M2 ──A──► growing      Without A, B and C suffice only if M1 precedes M2.
//	               M1 ──────B─────► growing      Only A's layout shows that, because its ranges can be in any order.
//	genesis ──────C─────► M2
func IndependentCopies(parts []Part, limit int) int {
	n := Copies(parts, admin.Range{}, 0, limit)
	for i, p := range parts {
		if n > 1 && len(p.Ranges)+len(p.Spans) > 1 {
			n = 1 + OverlappingCopies(slices.Concat(parts[:i], parts[i+1:]), p.Precedences(), 0, n-1)
		}
	}
	return n
}

// all returns the ranges and the spans. The caller must not modify the result.
func (p Part) all() []admin.Range {
	if len(p.Spans) == 0 {
		return p.Ranges
	}
	return slices.Concat(p.Ranges, p.Spans)
}

// Precedences returns all pairs of advertisements whose order the part shows, as ranges. The caller must not modify the result.
func (p Part) Precedences() []admin.Range {
	pairs, order := slices.Clip(p.all()), OrderOf(p.Layout)
	for i := 1; i < len(order); i++ {
		pairs = append(pairs, admin.Range{From: order[i-1], To: order[i]})
	}
	return pairs
}

// Enclosing returns the ranges that end with one that an owner has borrowed, and that are known to start earlier. A source
// cannot divide what it has copied, so the pool may have only one of those.
func (p Part) Enclosing(borrowed admin.Range) (ranges []admin.Range) {
	if p.Layout == nil || p.Layout.Forked {
		return nil
	}
	known := slices.Concat(p.Layout.Runs, p.Borrowed)
	for r := borrowed; r.From != "" && len(ranges) < len(known); {
		i := slices.IndexFunc(known, func(older admin.Range) bool { return older.To == r.From })
		if i < 0 {
			break
		}
		r.From = known[i].From
		ranges = append(ranges, r)
	}
	return ranges
}

// edgesOf returns the ranges that can be part of a replica of the given height. It includes the open ranges only if withOpen is true.
// They use up the ranges that they have borrowed, which therefore count toward no other replica.
func edgesOf(parts []Part, height uint64, withOpen bool) (edges []edge) {
	for _, p := range parts {
		for _, r := range p.all() {
			if !p.LacksContent && r.To != "" {
				edges = append(edges, edgeOf(r))
			}
		}
	}
	for _, p := range parts {
		for _, r := range p.Ranges {
			if r.To != "" || !withOpen || p.LacksContent || p.Height < height || p.Empty {
				continue
			}
			if rest, covered := withoutBorrowed(edges, p); covered {
				edges = append(rest, edgeOf(r))
			}
		}
	}
	return edges
}

// withoutBorrowed returns the edges that remain after some of them have been used to cover the ranges that a part has borrowed. It reports
// false if that is impossible.
func withoutBorrowed(edges []edge, p Part) (rest []edge, covered bool) {
	for _, borrowed := range p.Borrowed {
		rest, covered = without(edges, borrowed)
		if !covered {
			for _, wider := range p.Enclosing(borrowed) {
				if rest, covered = without(edges, wider); covered {
					break
				}
			}
		}
		if !covered {
			return nil, false
		}
		edges = rest
	}
	return edges, true
}

// without is like withoutBorrowed for exactly one range.
func without(edges []edge, r admin.Range) (rest []edge, covered bool) {
	if exact := slices.Index(edges, edgeOf(r)); exact >= 0 {
		return slices.Concat(edges[:exact], edges[exact+1:]), true
	}
	reversed := slices.Clone(edges)
	if !augment(reversed, edgeOf(r), make(map[point]bool)) {
		return nil, false
	}
	for n, e := range edges {
		if e == reversed[n] {
			rest = append(rest, e)
		}
	}
	return rest, true
}

// countPaths returns the number of paths through the wanted range that share no edge, up to the limit. It modifies the edges.
func countPaths(edges []edge, wanted admin.Range, limit int) int {
	n := 0
	for n < limit && augment(edges, edgeOf(wanted), make(map[point]bool)) {
		n++
	}
	return n
}

// point is a node in the graph of chain ranges: either an ad, or the growing end of the chain. The zero point is the
// start of the chain.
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

// OffChainCovered reports whether one indexer's off-chain content is also stored on other indexers. Off-chain content
// is content that the publisher no longer serves. names identifies the first indexer's content (see
// admin.PublisherRole.OffChainParts), and elsewhere identifies the content of the other indexers. The result is false
// if any content has no name, because it cannot be compared.
func OffChainCovered(names, elsewhere []string) bool {
	missing := func(name string) bool { return name == "" || !slices.Contains(elsewhere, name) }
	return len(names) > 0 && !slices.ContainsFunc(names, missing)
}

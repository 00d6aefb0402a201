package plan

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// An indexer that takes a publisher over for the second time may continue another replica than before. That costs nothing while all ranges
// are there (see holdings.IndependentCopies). A drain separates the replicas, which then should not overlap themselves:
//
//	genesis ──A──► M1 ──────C──────► M3 ──B──► growing      If A is drained, B needs only the range from M2 to M3.
//	genesis ──────B─────► M2 ───A───► growing               C has that range, but overlaps B, so it joins the other replica.

// overlapping returns the indexers that are known to store advertisements on both sides of the end of one of an owner's older ranges.
// It returns nil unless an indexer is draining. The successor of a lost owner copies the whole chain, and has no use for them.
func overlapping(owner *placement, cs []placement) map[*entry]bool {
	if len(holdings.OrderOf(owner.layout)) == 0 || !slices.ContainsFunc(cs, func(c placement) bool { return c.on.Draining }) {
		return nil
	}
	older, newer := make(map[string][]string), make(map[string][]string)
	for _, c := range cs {
		for _, r := range c.part().Precedences() {
			if r.To != "" {
				older[r.To], newer[r.From] = append(older[r.To], r.From), append(newer[r.From], r.To)
			}
		}
	}
	found := make(map[*entry]bool)
	for _, own := range owner.oldRanges() {
		before, after := reachable(older, own.To), reachable(newer, own.To)
		straddles := func(r admin.Range) bool { return (r.From == "" || before[r.From]) && after[r.To] }
		for _, c := range cs {
			if c.on != owner.on && slices.ContainsFunc(c.stored(), straddles) {
				found[c.on] = true
			}
		}
	}
	return found
}

// reachable returns the advertisements to which one or more edges lead from start.
func reachable(edges map[string][]string, start string) map[string]bool {
	found := make(map[string]bool)
	for queue := []string{start}; len(queue) > 0; queue = queue[1:] {
		for _, next := range edges[queue[0]] {
			if !found[next] {
				found[next] = true
				queue = append(queue, next)
			}
		}
	}
	return found
}

package plansim

import (
	"cmp"
	"slices"
)

// growAndUnfreeze multiplies the node's disk size by the given factor, and unfreezes the node. The node resumes
// ingesting the publishers that it still owns.
func (w *World) growAndUnfreeze(n *node, factor float64) {
	n.disk *= factor
	n.frozen = false
}

// curve returns a Curve with one point per sample. The given function computes each point's value.
func (w *World) curve(name string, of func(sample) float64) Curve {
	c := Curve{Name: name}
	for _, s := range w.samples {
		c.At, c.Y = append(c.At, s.at), append(c.Y, of(s))
	}
	return c
}

// balanceBound returns the upper bound that balancing guarantees for maxToMean, the ratio of the highest load to the
// mean load. The bound is normally 1.05. If the largest publisher alone exceeds the mean load, the bound is 1.05 times
// the ratio of that publisher's load to the mean.
func (s sample) balanceBound() float64 {
	highest := slices.Max(s.loads)
	if highest == 0 {
		return 1.05
	}
	return 1.05 * max(s.largest*s.maxToMean/highest, 1)
}

// isBalanced reports whether the load in the last sample is as well balanced as Plan guarantees.
func (w *World) isBalanced() bool { return w.last().maxToMean <= w.last().balanceBound() }

// allOwned reports whether every publisher had an active owner in the last sample.
func (w *World) allOwned() bool { return len(w.samples) > 0 && w.last().noOwner == 0 }

// The planner keeps an indexer's load between lowShare and highShare times its target load.
const lowShare, highShare = 0.8, 1.045

// fewestMoves returns a lower bound on the number of moves needed to bring all loads near the mean. The bound is
// computed in this way:
//
//   - Each overloaded node gives up its largest publishers that fit on another node.
//   - The largest of the remaining publishers then move to the underloaded nodes. A move is never credited with more
//     load than the least loaded node needs.
//   - A publisher that is larger than the mean load is assumed to have a node to itself.
func (w *World) fewestMoves() (moves int) {
	loads, total, nodes := make([][]float64, len(w.nodes)), 0.0, 0.0
	var all []float64
	for _, p := range w.publishers {
		for _, r := range p.roles {
			if r.owner && r.n.ingests() {
				loads[r.n.at] = append(loads[r.n.at], p.rate)
				all = append(all, p.rate)
			}
		}
	}
	for _, r := range all {
		total += r
	}
	for _, n := range w.nodes {
		if n.ingests() {
			nodes++
		}
	}
	largest := slices.Max(all)
	for countToReach(all, 0); nodes > 1 && all[0] > total/nodes; all = all[1:] {
		total, nodes = total-all[0], nodes-1
	}
	mean, high, lacking, least := total/nodes, highShare*max(total/nodes, largest), 0.0, lowShare*total/nodes
	sums := make([]float64, len(loads))
	for i, rates := range loads {
		for _, r := range rates {
			sums[i] += r
		}
		if w.nodes[i].ingests() {
			lacking, least = lacking+max(lowShare*mean-sums[i], 0), min(least, sums[i])
		}
	}
	var more []float64
	for i, rates := range loads {
		rates = slices.DeleteFunc(rates, func(r float64) bool { return r > high-least })
		n := countToReach(rates, sums[i]-high)
		for k, r := range rates {
			r = min(r, lowShare*mean-least)
			if k < n {
				lacking -= r
			} else {
				more = append(more, r)
			}
		}
		moves += n
	}
	return moves + countToReach(more, lacking)
}

// countToReach sorts the rates in descending order, and returns how many of the largest rates are needed to add up to
// the given sum. It returns len(rates) if all rates together are less than that sum.
func countToReach(rates []float64, sum float64) (n int) {
	slices.SortFunc(rates, func(a, b float64) int { return cmp.Compare(b, a) })
	for ; n < len(rates) && sum > 0; n++ {
		sum -= rates[n]
	}
	return n
}

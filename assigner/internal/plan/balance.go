package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// Load is even as long as no indexer has more than highTrigger of its share, or
// of the largest publisher of the pool if that is more: the owner of that
// publisher has so much anyway. And no indexer has much less than its share.
const (
	highFill = 1.045 // moves bring an overloaded indexer down to this, and fill no indexer beyond it
	// A pool is left alone until an indexer's load passes a trigger, or a doubtful bound
	// while the load is not measured well. An indexer with too little is brought to lowTrigger.
	lowTrigger, lowDoubtful   = 0.8, 0.6
	highTrigger, highDoubtful = 1.05, 1.4
	// An indexer is left alone if so much of its publishers is not measured at all.
	mostUnknown = 0.25
	// beyondShare is what it counts, as a part of its share, that an indexer is beyond
	// these bounds.
	beyondShare = 0.1
)

// side is an indexer as balance sees it.
type side struct {
	*entry
	share float64 // load it should have, see setShares
	most  float64 // load above which it has too much
	rates float64
	owned []owned
	gets  map[peer.ID]bool // publishers that a move gives it: no second copy of them can come here

	count, unknown int     // of publishers owned; of those not measured
	well           float64 // of rates, what is measured well
}

type owned struct {
	publisher peer.ID
	rate      float64
	came      peer.ID // from where its owner has it, "" if from nowhere
	movable   bool
}

// move gives a publisher of one side to another one.
type move struct {
	from, to *side
	n        int // in from.owned
	gain     float64
}

// balance moves publishers from indexers with too much load to those with too little.
// Each move is the one that brings most load within bounds, so few are enough. No history
// moves: the old owner becomes a holder. Publishers that are idle stay where they are.
func (t *tally) balance(steps []Step) []Step {
	if t.v.Moves == 0 || t.v.Unread > 0 {
		return steps
	}
	sides := t.sides()
	if len(sides) < 2 {
		return steps
	}
	setShares(sides)
	// A silent indexer keeps its share for a while. Otherwise the other indexers would move publishers.
	sides = slices.DeleteFunc(sides, func(s *side) bool { return !s.candidate() })
	if !slices.ContainsFunc(sides, (*side).uneven) {
		return steps
	}
	for _, s := range sides {
		for n := range s.owned {
			s.owned[n].movable = t.movable(s.owned[n].publisher, s.entry)
		}
	}
	for made := 0; made != t.v.Moves; made++ {
		m := t.bestMove(sides, false)
		if m.to == nil { // a publisher goes back where it came from only if nothing else helps
			m = t.bestMove(sides, true)
		}
		if m.to == nil {
			break
		}
		o := m.from.owned[m.n]
		m.from.owned = slices.Delete(m.from.owned, m.n, m.n+1)
		m.from.rates -= o.rate
		m.to.rates += o.rate
		m.to.gets[o.publisher] = true
		steps = append(steps, Step{Kind: Handoff, Publisher: o.publisher, Indexer: m.to.ID, From: m.from.ID, Why: ReasonBalance})
	}
	return steps
}

// bestMove finds the move that brings most load within bounds: to the indexer that has
// least of its share, or from the one that has most too much. With back, a publisher may
// return to the indexer that it came from.
func (t *tally) bestMove(sides []*side, back bool) (best move) {
	best.gain = 1 // less is rounding
	poorest, richest := sides[0], sides[0]
	for _, s := range sides {
		if s.rates-s.share < poorest.rates-poorest.share {
			poorest = s
		}
		if s.rates-s.most > richest.rates-richest.most {
			richest = s
		}
	}
	for _, s := range sides {
		t.improve(&best, s, poorest, back)
		t.improve(&best, richest, s, back)
	}
	return best
}

// improve replaces best if a publisher that from gives to to gains more.
func (t *tally) improve(best *move, from, to *side, back bool) {
	if from == to {
		return
	}
	now := from.off(0) + to.off(0)
	for n, o := range slices.Backward(from.owned) {
		if to.rates+o.rate > highFill*to.most {
			return // as are all that are larger
		}
		gain := now - from.off(-o.rate) - to.off(o.rate)
		if gain > best.gain && o.movable && (back || o.came != to.ID) && !to.gets[o.publisher] && !to.Plain && t.canTake(to.entry, o.publisher) {
			*best = move{from, to, n, gain}
		}
	}
}

// off is how much load the indexer would have beyond its bounds with some more. To be
// beyond them at all counts as well, so that a move that ends this comes first.
func (s *side) off(more float64) float64 {
	rates := s.rates + more
	beyond := max(rates-highFill*s.most, lowTrigger*s.share-rates)
	if beyond <= 0 {
		return 0
	}
	return beyond + beyondShare*s.share
}

// sides are the indexers among which load moves.
func (t *tally) sides() []*side {
	var sides []*side
	by := make(map[*entry]*side)
	for _, e := range t.indexers {
		if !e.Frozen && !e.Lost && !e.Draining && !e.NoNew && !e.Standby {
			by[e] = &side{entry: e, gets: make(map[peer.ID]bool)}
			sides = append(sides, by[e])
		}
	}
	for p, cs := range t.copies {
		if t.stale(p) {
			continue
		}
		r, weight := t.measured(p)
		rate := float64(units(r))
		for _, c := range cs {
			s := by[c.on]
			if s == nil || !t.owns(c) {
				continue
			}
			s.count++
			if weight < leastWeighed {
				s.unknown++
			}
			if rate > 0 {
				s.owned = append(s.owned, owned{publisher: p, rate: rate, came: c.Continued})
				s.rates += rate
				if weight >= wellWeighed {
					s.well += rate
				}
			}
		}
	}
	sides = slices.DeleteFunc(sides, func(s *side) bool { return float64(s.unknown) > mostUnknown*float64(s.count) })
	for _, s := range sides {
		slices.SortFunc(s.owned, func(a, b owned) int {
			return cmp.Or(cmp.Compare(b.rate, a.rate), cmp.Compare(a.publisher, b.publisher))
		})
	}
	return sides
}

// setShares spreads load by weight. A publisher that is more than a share is left
// out, together with an indexer of mean weight that has nothing else to do: so
// much cannot be spread, and an empty indexer is not to go without as the others
// are below a mean that only one of them can reach. Shares do not depend
// on the owners.
func setShares(sides []*side) {
	var load, weights float64
	var rates []float64
	for _, s := range sides {
		load += s.rates
		weights += s.weight
		for _, o := range s.owned[:min(len(s.owned), len(sides))] {
			rates = append(rates, o.rate)
		}
	}
	slices.SortFunc(rates, func(a, b float64) int { return cmp.Compare(b, a) })
	mean := weights / float64(len(sides))
	for n := 0; n < len(rates) && n < len(sides)-1 && rates[n]*weights > load*mean; n++ {
		load -= rates[n]
		weights -= mean
	}
	top := 0.0
	if len(rates) > 0 {
		top = rates[0]
	}
	for _, s := range sides {
		s.share = max(load, 0) * s.weight / weights
		s.most = max(s.share, top)
	}
}

// uneven tells whether the indexer is so far off its share that a move is worth while.
func (s *side) uneven() bool {
	if s.well < s.rates/2 {
		return s.rates > highDoubtful*s.most || s.rates < lowDoubtful*s.share
	}
	return s.rates > highTrigger*s.most || s.rates < lowTrigger*s.share
}

// movable tells whether the owner can give p up, and nothing else is planned for p.
func (t *tally) movable(p peer.ID, from *entry) bool {
	if from.Plain || t.busy[p] || t.denied[p] || from.refused[p] || t.stale(p) {
		return false
	}
	owners := 0
	for _, c := range t.copies[p] {
		if c.Role == admin.RoleOwner && (!c.on.Reachable || c.on.Lost) || c.on == from && c.Filling {
			return false
		}
		if t.owns(c) {
			owners++
		}
	}
	return owners <= t.wishedCopies(p) && !t.lacksCopies(p, min(t.wishedCopies(p), owners))
}

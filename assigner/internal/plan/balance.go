package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// These constants bound the load of an indexer. Lower bounds are multiples of participant.targetLoad, and upper bounds
// are multiples of participant.loadCeiling.
const (
	// maxLoad is the upper bound for balancing: moves reduce the load of an overloaded indexer to this level, and no
	// move raises the load of another indexer above it.
	maxLoad = 1.045
	// Balancing starts only when the load of some indexer is below lowTrigger or above highTrigger. If less than half
	// of that indexer's load has been measured reliably, lowTriggerUnreliable and highTriggerUnreliable apply instead.
	// Balancing aims to raise the load of an underloaded indexer to lowTrigger.
	lowTrigger, lowTriggerUnreliable   = 0.8, 0.6
	highTrigger, highTriggerUnreliable = 1.05, 1.4
	// An indexer is excluded from balancing if the load is unknown for more than this fraction of its publishers.
	maxUnmeasured = 0.25
	// outOfBoundsPenalty is a fixed penalty for an indexer whose load is too high or too low. It is a fraction of the
	// indexer's target load. See participant.imbalance.
	outOfBoundsPenalty = 0.1
)

// participant is the state of one indexer during balancing. Loads are scaled by loadUnit.
type participant struct {
	*entry
	targetLoad float64 // the indexer's share of the total load; see setTargetLoads
	// loadCeiling is the load that maxLoad and highTrigger are multiplied by. It is targetLoad, or the load of the
	// pool's largest publisher if that is greater. A publisher cannot be split, so some indexer has to carry that much.
	loadCeiling float64
	rates       float64
	owned       []owned

	// publishers is the number of publishers that the indexer owns. unmeasured counts those whose load has not been
	// measured yet.
	publishers, unmeasured int
	reliableRates          float64 // the part of the indexer's load that is measured reliably
}

type owned struct {
	publisher peer.ID
	rate      float64
	movable   bool
}

// move transfers one publisher between two indexers.
type move struct {
	from, to *participant
	n        int // index of the publisher in from.owned
	gain     float64
}

// balance returns steps that move publishers from overloaded to underloaded indexers. It is greedy: it always picks the move that reduces
// the imbalance most, which keeps the number of moves small. Idle publishers are never moved.
//
// A move only adds an owner. A later plan then finds one owner too many, and lets the most loaded of the others drop its log. That indexer
// keeps its segments, so no stored content is transferred. chosen has the owners that are to stay, so that such an unfinished move
// does not cause another.
func (t *tally) balance(chosen map[peer.ID][]peer.ID) (steps []Step) {
	if t.v.Moves == 0 || t.v.Unread > 0 {
		return nil
	}
	participants := t.participants(chosen)
	if len(participants) < 2 {
		return nil
	}
	if t.hasZones() {
		t.limitZoneShares(participants)
	}
	setTargetLoads(participants)
	// Remove the indexers that cannot accept a publisher now, such as unresponsive ones. This happens after setTargetLoads, so that an
	// unresponsive indexer keeps its share of the load until it is declared lost. A short outage therefore does not change the targets of
	// the other indexers.
	participants = slices.DeleteFunc(participants, func(s *participant) bool { return !s.isCandidate() })
	if !slices.ContainsFunc(participants, (*participant).needsBalancing) {
		return nil
	}
	for _, s := range participants {
		for n := range s.owned {
			s.owned[n].movable = t.movable(s.owned[n].publisher, s.entry)
		}
	}
	for len(steps) != t.v.Moves {
		m := t.bestMove(participants)
		if m.to == nil {
			break
		}
		o := m.from.owned[m.n]
		m.from.owned = slices.Delete(m.from.owned, m.n, m.n+1)
		m.from.rates -= o.rate
		m.to.rates += o.rate
		t.busy[o.publisher] = true // the plan does not show where its owners will be
		steps = append(steps, Step{Kind: Assign, Publisher: o.publisher, Indexer: m.to.ID, Why: ReasonBalance})
	}
	return steps
}

// bestMove returns the move that reduces the imbalance most. It considers only moves to the most underloaded indexer,
// and moves from the most overloaded indexer. If no move helps, best.to is nil.
func (t *tally) bestMove(participants []*participant) (best move) {
	best.gain = 1 // a smaller gain is a rounding error
	leastLoaded, mostLoaded := participants[0], participants[0]
	for _, s := range participants {
		if s.rates-s.targetLoad < leastLoaded.rates-leastLoaded.targetLoad {
			leastLoaded = s
		}
		if s.rates-s.loadCeiling > mostLoaded.rates-mostLoaded.loadCeiling {
			mostLoaded = s
		}
	}
	for _, s := range participants {
		t.improve(&best, s, leastLoaded)
		t.improve(&best, mostLoaded, s)
	}
	return best
}

// improve evaluates moving each publisher from source to dest. If one of these moves reduces the imbalance more than
// *best does, it replaces *best.
func (t *tally) improve(best *move, source, dest *participant) {
	if source == dest {
		return
	}
	now := source.imbalance(0) + dest.imbalance(0)
	for n, o := range slices.Backward(source.owned) {
		if dest.rates+o.rate > maxLoad*dest.loadCeiling {
			// source.owned is sorted by descending load, and this loop runs backward. The remaining publishers are therefore at least as
			// large, and would overload dest too.
			return
		}
		gain := now - source.imbalance(-o.rate) - dest.imbalance(o.rate)
		if gain > best.gain && t.mayMove(o, source, dest) {
			*best = move{source, dest, n, gain}
		}
	}
}

// mayMove reports whether dest can take a publisher over from source.
func (t *tally) mayMove(o owned, source, dest *participant) bool {
	if !o.movable || dest.isForeign || t.busy[o.publisher] {
		return false
	}
	p, from, to := o.publisher, source.entry, dest.entry
	return t.canAccept(to, p) && t.staysSpread(p, from, to) && t.wouldLeave(p, from, to)
}

// imbalance returns how far the indexer's load would be outside its bounds if the load changed by delta. A load outside
// the bounds also incurs a fixed penalty, which favors moves that bring an indexer fully within its bounds.
func (s *participant) imbalance(delta float64) float64 {
	rates := s.rates + delta
	beyond := max(rates-maxLoad*s.loadCeiling, lowTrigger*s.targetLoad-rates)
	if beyond <= 0 {
		return 0
	}
	return beyond + outOfBoundsPenalty*s.targetLoad
}

// participants returns the indexers that take part in balancing, each with its publishers in descending order of load.
func (t *tally) participants(chosen map[peer.ID][]peer.ID) []*participant {
	var participants []*participant
	by := make(map[*entry]*participant)
	for _, e := range t.indexers {
		if e.isActive() && !e.NoNew && !e.Standby {
			by[e] = &participant{entry: e}
			participants = append(participants, by[e])
		}
	}
	for p, cs := range t.keepers {
		if t.isStale(p) {
			continue
		}
		r, weight := t.measuredRate(p)
		rate := float64(units(r))
		for _, c := range cs {
			s := by[c.on]
			isLeaving := !c.on.isForeign && chosen[p] != nil && !slices.Contains(chosen[p], c.on.ID)
			if s == nil || !t.owns(c) || isLeaving {
				continue
			}
			s.publishers++
			if weight < minMeasured {
				s.unmeasured++
			}
			if rate > 0 {
				s.owned = append(s.owned, owned{publisher: p, rate: rate})
				s.rates += rate
				if weight >= reliablyMeasured {
					s.reliableRates += rate
				}
			}
		}
	}
	participants = slices.DeleteFunc(participants, func(s *participant) bool {
		return float64(s.unmeasured) > maxUnmeasured*float64(s.publishers)
	})
	for _, s := range participants {
		slices.SortFunc(s.owned, func(a, b owned) int {
			return cmp.Or(cmp.Compare(b.rate, a.rate), cmp.Compare(a.publisher, b.publisher))
		})
	}
	return participants
}

// setTargetLoads divides the total load among the indexers in proportion to their weights. The result does not depend
// on which indexer owns which publisher.
//
// A publisher's load cannot be split. A publisher that alone exceeds the average target load is therefore assumed to have an average
// indexer to itself, and the targets are computed from the remaining load and the remaining indexers.
//
// For example, three equal indexers share one publisher with a load of 90, and small publishers with a total load of 30. The target is
// then 30/2 = 15. A target of 120/3 = 40 would be out of reach for the two indexers without the large publisher. Both would always appear
// underloaded, so neither would give publishers to the other, even if the other were empty.
func setTargetLoads(participants []*participant) {
	var load, weights float64
	var rates []float64
	for _, s := range participants {
		load += s.rates
		weights += s.weight
		for _, o := range s.owned[:min(len(s.owned), len(participants))] {
			rates = append(rates, o.rate)
		}
	}
	slices.SortFunc(rates, func(a, b float64) int { return cmp.Compare(b, a) })
	mean := weights / float64(len(participants))
	for n := 0; n < len(rates) && n < len(participants)-1 && rates[n]*weights > load*mean; n++ {
		load -= rates[n]
		weights -= mean
	}
	top := 0.0
	if len(rates) > 0 {
		top = rates[0]
	}
	for _, s := range participants {
		s.targetLoad = max(load, 0) * s.weight / weights
		s.loadCeiling = max(s.targetLoad, top)
	}
}

// needsBalancing reports whether the indexer's load is far enough from its target to start balancing.
func (s *participant) needsBalancing() bool {
	if s.reliableRates < s.rates/2 {
		return s.rates > highTriggerUnreliable*s.loadCeiling || s.rates < lowTriggerUnreliable*s.targetLoad
	}
	return s.rates > highTrigger*s.loadCeiling || s.rates < lowTrigger*s.targetLoad
}

// movable reports whether publisher p may move away from an indexer to balance load. It returns false if p needs any other step.
func (t *tally) movable(p peer.ID, from *entry) bool {
	if from.refused[p] || t.isExempt(p) || t.isStale(p) {
		return false
	}
	for _, c := range t.keepers[p] {
		// An excluded publisher causes no load, so moving it would not help.
		if c.on.isForeign || c.Excluded || c.IsOwner && (!c.on.Reachable || !t.owns(c)) {
			return false
		}
	}
	return t.count(p, t.owns) == t.Replicas(p)
}

package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// These constants bound the load of an indexer. Lower bounds are multiples of participant.share. Upper bounds are
// multiples of participant.most, which is the greater of the share and the load of the pool's largest publisher: a
// publisher cannot be split, so some indexer has to carry that much.
const (
	// highFill is the level to which moves reduce an overloaded indexer. No move fills an indexer beyond it.
	highFill = 1.045
	// Balancing starts only when the load of some indexer crosses a trigger. The wider "doubtful" bounds apply
	// instead while less than half of its load is measured reliably. Moves raise an underloaded indexer to lowTrigger.
	lowTrigger, lowDoubtful   = 0.8, 0.6
	highTrigger, highDoubtful = 1.05, 1.4
	// An indexer is excluded from balancing if more than this fraction of its publishers is unmeasured.
	maxUnmeasured = 0.25
	// beyondShare is the fixed penalty for being out of bounds, as a fraction of the indexer's share. See participant.imbalance.
	beyondShare = 0.1
)

// participant is the state of one indexer during balancing. Loads are scaled by loadUnit.
type participant struct {
	*entry
	share float64 // target load; see setShares
	most  float64 // base of the upper bounds: the greater of share and the largest publisher's load
	rates float64
	owned []owned
	gets  map[peer.ID]bool // publishers moved here by this plan, which must not get a second replica here

	count, unknown int     // number of owned publishers, and how many of them are unmeasured
	reliableRates  float64 // the part of rates that is measured reliably
}

type owned struct {
	publisher     peer.ID
	rate          float64
	previousOwner peer.ID // the previous owner, or "" if there was no handoff
	movable       bool
}

// move transfers one publisher between two indexers.
type move struct {
	from, to *participant
	n        int // index in from.owned
	gain     float64
}

// balance appends handoffs that move publishers from overloaded to underloaded indexers. It is greedy: each move is
// the one that brings the most load within bounds, which keeps the number of moves small. No stored content moves,
// because the old owner becomes a holder. Idle publishers are never moved.
func (t *tally) balance(steps []Step) []Step {
	if t.v.Moves == 0 || t.v.Unread > 0 {
		return steps
	}
	participants := t.participants()
	if len(participants) < 2 {
		return steps
	}
	setShares(participants)
	// Drop unresponsive indexers only after computing the shares. They keep their share until they are lost, so that
	// a short outage does not cause moves among the others.
	participants = slices.DeleteFunc(participants, func(s *participant) bool { return !s.candidate() })
	if !slices.ContainsFunc(participants, (*participant).uneven) {
		return steps
	}
	for _, s := range participants {
		for n := range s.owned {
			s.owned[n].movable = t.movable(s.owned[n].publisher, s.entry)
		}
	}
	for made := 0; made != t.v.Moves; made++ {
		m := t.bestMove(participants, false)
		if m.to == nil { // return a publisher to its previous owner only if no other move helps
			m = t.bestMove(participants, true)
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

// bestMove returns the move that brings the most load within bounds. It considers moves to the indexer that is
// furthest below its share, and moves from the one that is most overloaded. If back is true, a publisher may return
// to its previous owner. If no move helps, best.to is nil.
func (t *tally) bestMove(participants []*participant, back bool) (best move) {
	best.gain = 1 // a smaller gain is a rounding error
	leastLoaded, mostLoaded := participants[0], participants[0]
	for _, s := range participants {
		if s.rates-s.share < leastLoaded.rates-leastLoaded.share {
			leastLoaded = s
		}
		if s.rates-s.most > mostLoaded.rates-mostLoaded.most {
			mostLoaded = s
		}
	}
	for _, s := range participants {
		t.improve(&best, s, leastLoaded, back)
		t.improve(&best, mostLoaded, s, back)
	}
	return best
}

// improve replaces best if moving one of from's publishers to the other indexer has a greater gain.
func (t *tally) improve(best *move, from, to *participant, back bool) {
	if from == to {
		return
	}
	now := from.imbalance(0) + to.imbalance(0)
	for n, o := range slices.Backward(from.owned) {
		if to.rates+o.rate > highFill*to.most {
			return // the remaining publishers are larger, so they do not fit either
		}
		gain := now - from.imbalance(-o.rate) - to.imbalance(o.rate)
		if gain > best.gain && o.movable && (back || o.previousOwner != to.ID) && !to.gets[o.publisher] && !to.Plain &&
			t.canAccept(to.entry, o.publisher) {
			*best = move{from, to, n, gain}
		}
	}
}

// imbalance returns how far the indexer would be out of bounds if more were added to its load. Being out of bounds adds a
// fixed penalty, which favors moves that bring an indexer fully within bounds.
func (s *participant) imbalance(more float64) float64 {
	rates := s.rates + more
	beyond := max(rates-highFill*s.most, lowTrigger*s.share-rates)
	if beyond <= 0 {
		return 0
	}
	return beyond + beyondShare*s.share
}

// participants returns the indexers that take part in balancing, each with its publishers in descending order of load.
func (t *tally) participants() []*participant {
	var participants []*participant
	by := make(map[*entry]*participant)
	for _, e := range t.indexers {
		if !e.Frozen && !e.Lost && !e.Draining && !e.NoNew && !e.Standby {
			by[e] = &participant{entry: e, gets: make(map[peer.ID]bool)}
			participants = append(participants, by[e])
		}
	}
	for p, cs := range t.placements {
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
			if weight < minMeasured {
				s.unknown++
			}
			if rate > 0 {
				s.owned = append(s.owned, owned{publisher: p, rate: rate, previousOwner: c.Continued})
				s.rates += rate
				if weight >= reliablyMeasured {
					s.reliableRates += rate
				}
			}
		}
	}
	participants = slices.DeleteFunc(participants, func(s *participant) bool { return float64(s.unknown) > maxUnmeasured*float64(s.count) })
	for _, s := range participants {
		slices.SortFunc(s.owned, func(a, b owned) int {
			return cmp.Or(cmp.Compare(b.rate, a.rate), cmp.Compare(a.publisher, b.publisher))
		})
	}
	return participants
}

// setShares divides the total load among the indexers in proportion to their weights. The shares do not depend on
// which indexer owns which publisher.
//
// A publisher that is larger than an average share is excluded, together with one indexer of mean weight that would
// serve only that publisher. Its load cannot be split, so including it would give the other indexers shares that they
// cannot reach. They would all look underloaded, and none would give publishers to an empty indexer.
func setShares(participants []*participant) {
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
		s.share = max(load, 0) * s.weight / weights
		s.most = max(s.share, top)
	}
}

// uneven reports whether the indexer's load is far enough from its share to start balancing.
func (s *participant) uneven() bool {
	if s.reliableRates < s.rates/2 {
		return s.rates > highDoubtful*s.most || s.rates < lowDoubtful*s.share
	}
	return s.rates > highTrigger*s.most || s.rates < lowTrigger*s.share
}

// movable reports whether from can hand off p, and no other step is needed for p.
func (t *tally) movable(p peer.ID, from *entry) bool {
	if from.Plain || t.busy[p] || t.denied[p] || from.refused[p] || t.stale(p) {
		return false
	}
	owners := 0
	for _, c := range t.placements[p] {
		if c.Role == admin.RoleOwner && (!c.on.Reachable || c.on.Lost) || c.on == from && c.Filling {
			return false
		}
		if t.owns(c) {
			owners++
		}
	}
	return owners <= t.desiredReplicas(p) && !t.lacksReplicas(p, min(t.desiredReplicas(p), owners))
}

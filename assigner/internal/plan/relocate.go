package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// reasonDuplicates replaces ReasonDrain in the steps of a Relocation.
const reasonDuplicates Reason = "the indexer has duplicates of its content"

// A relocation is expected to leave 1/keptRoomDivisor of each target's capacity free for new advertisements.
const keptRoomDivisor = 8

// Relocation frees the duplicates on an indexer by draining only some of its publishers. Other indexers copy the ranges that replicas
// depend on, and the indexer then deletes all of its content of those publishers. A store therefore never has to decide which of its
// entries belong to a range, and the deletion requires the same evidence as in any other drain.
type Relocation struct {
	Indexer    peer.ID
	Publishers []peer.ID
	// Needed is the number of entries that other indexers have to copy, and Duplicates is the number of entries by which the pool shrinks.
	Needed, Duplicates int64

	essential []Held // the indexer's roles, reduced to the ranges that other indexers have to copy
	entries   int64  // an upper bound of the number of entries on the indexer, for all publishers
}

// SurplusAfter predicts the result of Surplus once the relocations are done. The result includes the Release steps that are in progress.
// It also includes Release steps that an indexer has rejected, because a rejection is often temporary. For example, an indexer rejects a
// release until it has checked the records of a large provider.
func SurplusAfter(v View, relocations []Relocation) []Step {
	v.Busy, v.Indexers = nil, slices.Clone(v.Indexers)
	for i := range v.Indexers {
		v.Indexers[i].Refused = nil
	}
	for _, r := range relocations {
		relocated := setOf(r.Publishers)
		for i, ix := range v.Indexers {
			if ix.ID == r.Indexer {
				others := slices.DeleteFunc(slices.Clone(ix.Held), func(h Held) bool { return relocated[h.Publisher] })
				v.Indexers[i].Held = append(others, r.essential...)
			}
		}
	}
	return Surplus(v)
}

// RelocationPlan is the result of Relocation.Plan.
type RelocationPlan struct {
	// Publishers lists the publishers that have yet to leave the indexer. Steps replaces the regular plan's steps for them.
	Publishers []peer.ID
	Steps      []Step
	Copying    bool // a copy is in progress
	Stuck      bool // the relocation cannot finish, usually for lack of room
}

// Plan returns the next steps of the relocation. If one of a publisher's indexers is lost or draining, Plan omits that publisher, and
// leaves it to the regular plan.
func (r Relocation) Plan(v View) RelocationPlan {
	var result RelocationPlan
	t := newTally(v)
	for _, p := range r.Publishers {
		cs := t.placements[p]
		remains := slices.ContainsFunc(cs, func(c placement) bool { return c.on.ID == r.Indexer })
		if remains && !slices.ContainsFunc(cs, func(c placement) bool { return !c.countsAsReplica() }) {
			result.Publishers = append(result.Publishers, p)
			result.Copying = result.Copying || isFilling(cs)
		}
	}
	relocated := setOf(result.Publishers)
	v.Moves, v.Wanted = 0, result.Publishers
	v.Busy, v.Indexers = slices.Clone(v.Busy), slices.Clone(v.Indexers)
	for p := range t.placements {
		if !relocated[p] {
			v.Busy = append(v.Busy, p)
		}
	}
	for i := range v.Indexers {
		if v.Indexers[i].ID == r.Indexer {
			v.Indexers[i].Draining = true
		}
	}
	d := Decide(v)
	result.Stuck = d.Stuck[r.Indexer] > 0
	for _, s := range d.Steps {
		if s.Why == ReasonDrain {
			s.Why = reasonDuplicates
		}
		if s.fill != nil && r.fitsOn(t, s.Indexer) {
			// Clear KeepsRoom, because fitsOn has already checked that the target will have room left for new advertisements. With
			// KeepsRoom, the target would reserve that room a second time, and might copy only a part of a range that fits completely.
			s.fill.KeepsRoom = false
		}
		result.Steps = append(result.Steps, s)
	}
	return result
}

// Fits reports whether the other indexers have enough room for the relocation to finish. A relocation that stops halfway leaves more
// duplicates than before, because the copied content is then both on r.Indexer and on the targets.
func (r Relocation) Fits(v View) bool {
	t := newTally(v)
	source := t.indexer(r.Indexer)
	if source == nil || r.Plan(v).Stuck {
		return false
	}
	source.Draining = true
	bytes := r.bytesAt(source)
	usable := make(map[*entry]bool) // the indexers whose room can be used for some publisher
	for _, p := range r.Publishers {
		s := t.shortageOf(p)
		t.handOff(&s, nil)
		holes := t.findHoles(p, s.desired, byIndexer)
		for _, h := range holes {
			target := t.fillTarget(h, t.indexers)
			if target == nil {
				return false
			}
			usable[target] = true
		}
		for _, e := range t.indexers {
			mayHave := func(h hole) bool { return h.includes(h.Possible, e) || slices.Contains(t.domainsTakenBy(h), e.domain) }
			usable[e] = usable[e] || !slices.ContainsFunc(holes, mayHave)
		}
	}
	for _, e := range t.indexers {
		switch {
		case !usable[e] || !e.acceptsPublishers():
		case e.Room < 0:
			return true
		default:
			bytes -= e.spareRoom()
		}
	}
	return bytes <= 0
}

// fitsOn reports whether one indexer can accept the whole relocation, and still has room for new advertisements.
func (r Relocation) fitsOn(t *tally, target peer.ID) bool {
	from, to := t.indexer(r.Indexer), t.indexer(target)
	return from != nil && to != nil && r.bytesAt(from) <= to.spareRoom()
}

// usedSpace returns the space in use, measured in the same way as Room, so that the two add up to the capacity.
func (ix *Indexer) usedSpace() int64 { return cmp.Or(ix.Used, ix.Stored) }

// bytesAt estimates the size of the content that is copied from the relocation's indexer.
func (r Relocation) bytesAt(source *entry) float64 {
	return float64(source.usedSpace()) * float64(r.Needed) / float64(max(r.entries, r.Needed+r.Duplicates))
}

// spareRoom returns the bytes that a relocation may use. It is 0 if the room is unknown.
func (e *entry) spareRoom() float64 {
	return float64(max(e.Room-(e.Room+e.usedSpace())/keptRoomDivisor, 0))
}

// mayRelocate reports whether the counts of publisher p's entries can be used to relocate or reclaim its content. p must have all of its
// replicas. All of its indexers must be reachable, undamaged, staying in the pool, and able to fill single ranges.
func (t *tally) mayRelocate(p peer.ID) bool {
	cs := t.placements[p]
	unsettled := func(c placement) bool { return !c.on.Reachable || c.on.Damaged || !c.countsAsReplica() }
	if slices.ContainsFunc(cs, unsettled) {
		return false
	}
	return t.fillsRanges(p) && !t.lacksReplicas(p, t.desiredReplicas(p))
}

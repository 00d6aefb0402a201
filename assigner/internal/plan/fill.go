package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file chooses the indexers that fill the holes of a chain. A hole is a range with too few replicas (holes.go), and a fill copies or
// fetches such a range. The planner has only a rough estimate of a hole's size. The target of the fill finds out the real size, stores as
// much as fits, and reports if nothing fits. Later plans then find the rest of the hole, and choose a target again.

const (
	// An owner is preferred as the target of a fill only if its free space is at least roomyFactor times the estimated size of the range.
	// The margin is large because the estimate omits the reserve for compactions, and the owner also needs room for new ads.
	roomyFactor = 4
	// An indexer gets no range unless 1/minRoomDivisor of its capacity is free.
	minRoomDivisor = 32
)

// Unfilled describes the ranges that lack a replica, and that fit on no indexer.
type Unfilled struct {
	Publishers int
	Bytes      int64 // an estimate
	// OtherZones lists the zones that already have a replica of one of those ranges. The missing replica must go to a different zone.
	OtherZones []string
}

// FillOf returns the request of a Backfill step that asks for a single range or for skipping ahead, and nil for all other steps.
func FillOf(s Step) *roleops.Fill { return s.fill }

// fillsRanges reports whether publisher p is repaired one range at a time.
func (t *tally) fillsRanges(p peer.ID) bool {
	return !slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on.Plain })
}

// fillHoles appends a step that fills one hole of s's publisher. It appends nothing if the fills that are already running may restore all
// replicas.
func (t *tally) fillHoles(s *shortage, steps []Step) []Step {
	cs := t.placements[s.publisher]
	if isFilling(cs) {
		s.waiting = waitsFilling
	}
	isFillingHolder := func(c placement) bool { return c.Filling && c.countsAsReplica() && !t.owns(c) }
	if s.stepped || slices.ContainsFunc(cs, isFillingHolder) {
		return steps
	}
	step, outcome := t.fillOne(t.findHoles(s.publisher, min(s.desired, s.owned), byIndexer), ReasonHole)
	switch outcome {
	case fillPlanned:
		steps = append(steps, step)
	case fillLacksRoom:
		s.waiting = WaitsRoom
	}
	return steps
}

// fillOutcome is the result of fillOne.
type fillOutcome int

const (
	fillPlanned   fillOutcome = iota
	fillPostponed             // there is no hole, or the best target is unavailable for the moment
	fillLacksRoom
)

// fillOne returns a step that fills one of a publisher's holes: the first for which a target is available. If no indexer has room for any
// of the holes, fillOne records that in t.unfilled.
func (t *tally) fillOne(holes []hole, why Reason) (Step, fillOutcome) {
	if len(holes) == 0 {
		return Step{}, fillPostponed
	}
	// An indexer reports only the most recent range for which it had no room. If it were then asked to fill another hole, the new failure
	// would replace the old one in its report, and the planner would offer it each hole in turn for ever. An indexer that has had no room
	// for one of the holes is therefore excluded as a target for all of them.
	var tops []string
	for _, h := range holes {
		tops = append(tops, h.Top)
	}
	p, outcome := holes[0].publisher, fillLacksRoom
	withRoom := slices.DeleteFunc(slices.Clone(t.indexers), func(e *entry) bool { return !t.hasRoomFor(e, p, tops...) })
	for _, h := range holes {
		target := t.fillTarget(h, withRoom)
		if target == nil {
			continue
		}
		if t.canFillNow(target, p) {
			return t.fillStep(h, target, why), fillPlanned
		}
		outcome = fillPostponed
	}
	if outcome == fillLacksRoom {
		first := holes[0]
		t.noteUnfilled(p, max(t.desiredReplicas(p)-len(first.Keepers), 1), first.domains(first.Keepers))
	}
	return Step{}, outcome
}

// noteUnfilled records that a range of publisher p lacks the given number of replicas, and fits nowhere. others are the domains that have
// the range's existing replicas.
func (t *tally) noteUnfilled(p peer.ID, replicas int, others []holdings.Domain) {
	t.unfilled.Publishers++
	t.unfilled.Bytes += t.holeBytes(p) * int64(replicas)
	t.unfilled.OtherZones = t.zonesOf(others)
}

// fillTarget returns the candidate that should fill a hole, or nil. The result may be an owner that is unreachable, or has recently
// rejected a step. The fill then waits for that owner, because a temporary problem is no reason to spread the chain over one more
// indexer.
func (t *tally) fillTarget(h hole, candidates []*entry) *entry {
	p, taken := h.publisher, t.domainsTakenBy(h)
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(e *entry) bool {
		isAvailable := t.canFillNow(e, p) || t.ownsNow(e, p)
		return !isAvailable || h.excludes(e) || slices.Contains(taken, e.domain)
	})
	if len(candidates) == 0 {
		return nil
	}
	bytes, possibleDomains := t.holeBytes(p), h.domains(h.Possible)
	isRoomyOwner := func(e *entry) bool { return t.ownsNow(e, p) && e.isRoomyFor(bytes) }
	isUsable := func(e *entry) bool { return t.canFillNow(e, p) || isRoomyOwner(e) }
	isStandby := func(e *entry) bool { return e.Standby && !isRoomyOwner(e) }
	sharesZone := func(e *entry) bool { return slices.Contains(possibleDomains, e.domain) }
	return slices.MinFunc(candidates, func(a, b *entry) int {
		return cmp.Or(
			trueFirst(isUsable(a), isUsable(b)),
			falseFirst(h.includes(h.Possible, a), h.includes(h.Possible, b)),
			falseFirst(isStandby(a), isStandby(b)),
			falseFirst(sharesZone(a), sharesZone(b)),
			trueFirst(isRoomyOwner(a) && h.adjoins(a), isRoomyOwner(b) && h.adjoins(b)),
			trueFirst(isRoomyOwner(a), isRoomyOwner(b)),
			mostRoomFirst(a, b),
		)
	})
}

// domainsTakenBy returns the failure domains in which a hole must not be filled, because they already have a replica of the range. It
// returns nil if the new replica may share a domain with an existing one.
func (t *tally) domainsTakenBy(h hole) []holdings.Domain {
	taken := h.domains(h.Keepers)
	if h.counted == byZone || t.keepsZonesApart(h.publisher) && t.hasIndexerOutside(taken) {
		return taken
	}
	return nil
}

// adjoins reports whether the hole directly precedes indexer e's newest series of consecutive ranges.
func (h hole) adjoins(e *entry) bool {
	return slices.ContainsFunc(h.placements, func(c placement) bool {
		return c.on == e && len(c.Ranges) > 0 && c.Ranges[lastRunStart(c.Ranges)].From == h.Top
	})
}

// fillStep returns the step with which an indexer fills a hole, and records the fill in the model.
func (t *tally) fillStep(h hole, target *entry, why Reason) Step {
	p := h.publisher
	bytes, stops := t.holeBytes(p), h.stopsFor(target)
	step := Step{Kind: Backfill, Publisher: p, Indexer: target.ID, Why: why}
	// Normally, the step asks for a single range. The exception is an owner that lacks all older content and has ample room for it. Its
	// step has no request (step.fill is nil), which makes it backfill the whole chain. That has the advantage of copying the off-chain
	// content too.
	lacksAll := len(stops) == 0 && t.ownsNow(target, p) && h.adjoins(target)
	if !lacksAll || !target.isRoomyFor(bytes) {
		step.fill = &roleops.Fill{
			Publisher: p, Top: h.Top, Stops: stops[:min(len(stops), roleops.MaxStops)], Height: h.maxHeight(),
			KeepsRoom: t.mustKeepRoom(target, p),
		}
	}
	target.promised += bytes
	t.noteFilling(p, target)
	return step
}

// noteFilling records that an indexer starts to fill a range of publisher p.
func (t *tally) noteFilling(p peer.ID, target *entry) {
	cs := t.placements[p]
	if i := slices.IndexFunc(cs, func(c placement) bool { return c.on == target }); i >= 0 {
		cs[i].Filling = true
	} else {
		t.placements[p] = append(cs, placement{on: target, Held: Held{Publisher: p, Role: admin.RoleHolder, Filling: true}})
	}
}

// mostRoomFirst orders the possible targets of a fill.
func mostRoomFirst(a, b *entry) int {
	return cmp.Or(
		falseFirst(a.Standby, b.Standby),
		falseFirst(a.Room >= 0, b.Room >= 0),
		cmp.Compare(b.Room-b.promised, a.Room-a.promised),
		cmp.Compare(a.ID, b.ID),
	)
}

// canFill reports whether an indexer's state allows it to store another range of publisher p.
func (t *tally) canFill(e *entry, p peer.ID) bool {
	if e.Plain || !e.Reachable || !e.isActive() {
		return false
	}
	return t.allowed(e, p) && (!e.NoNew || t.ownsNow(e, p))
}

// canFillNow is like canFill, but is false for a while after the indexer has rejected a step for publisher p.
func (t *tally) canFillNow(e *entry, p peer.ID) bool { return t.canFill(e, p) && !e.refusesFill(p) }

// refusesFill reports whether the indexer has recently rejected a step for publisher p.
func (e *entry) refusesFill(p peer.ID) bool {
	return e.refused[p] || slices.Contains(e.RefusedFills, p)
}

// isRoomyFor reports whether the indexer has ample room for the given number of bytes, in addition to the ranges that this plan has
// already given it. It returns true if the indexer's free space is unknown.
func (e *entry) isRoomyFor(bytes int64) bool {
	return e.Room < 0 || e.Room >= roomyFactor*(e.promised+bytes)
}

// hasRoomFor reports whether indexer e may have room for some ranges of publisher p. tops lists the newest ad of each range. The result
// is false if e is nearly full, or has reported that one of those ranges did not fit.
func (t *tally) hasRoomFor(e *entry, p peer.ID, tops ...string) bool {
	hasFailed := slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on == e && slices.Contains(tops, c.unfilledTo) })
	return !hasFailed && (e.Room < 0 || e.Room > (e.Room+e.Stored)/minRoomDivisor)
}

// mustKeepRoom reports whether a fill of publisher p must leave room for new ads on its target e (roleops.Fill.KeepsRoom). That is the
// case if the fill is for a drain and the pool depends on e for ingest, because a drain must not stop ingest. A fill that restores a lost
// replica is more urgent, and may use all of the room.
func (t *tally) mustKeepRoom(e *entry, p peer.ID) bool {
	return t.isOnDrainingIndexer(p) && t.isNeededForIngest(e)
}

// isNeededForIngest reports whether the pool depends on indexer e to ingest new ads. That is the case if fewer than View.Replication
// other indexers accept publishers, so that e's publishers would have too few owners if e froze.
func (t *tally) isNeededForIngest(e *entry) bool {
	others := 0
	for _, other := range t.indexers {
		if other != e && other.acceptsPublishers() {
			others++
		}
	}
	return others < t.v.Replication
}

// holeBytes estimates the size of the holes of publisher p. It returns the first nonzero value among these:
//   - the size reported by an indexer that had no room for a hole,
//   - the size of p's content on lost and draining indexers,
//   - the size of p's content on the indexer that has the most of it.
func (t *tally) holeBytes(p peer.ID) int64 {
	var measured, leaving, largest int64
	for _, c := range t.placements[p] {
		measured, largest = max(measured, c.unfilledBytes), max(largest, c.bytes())
		if !c.countsAsReplica() {
			leaving += c.bytes()
		}
	}
	return cmp.Or(measured, leaving, largest)
}

// bytes estimates the size of the publisher's content on c's indexer.
func (c placement) bytes() int64 {
	return int64(float64(c.on.Stored) * float64(c.multihashes) / float64(max(c.on.multihashes, 1)))
}

// mayCopyAll reports whether an owner can backfill the whole chain. Such a backfill prepares a merge, or copies off-chain content.
func (t *tally) mayCopyAll(owner placement) bool {
	if !t.fillsRanges(owner.Publisher) {
		return true
	}
	if owner.unfilledBytes > 0 || len(holdings.UnobtainableOf(owner.layout)) > 0 {
		return false
	}
	var stored int64
	for _, c := range t.placements[owner.Publisher] {
		stored += c.bytes()
	}
	return owner.hasCompleteReplica() || owner.on.isRoomyFor(stored/int64(t.desiredReplicas(owner.Publisher)))
}

// strandedOwner returns an owner of publisher p that should skip ahead to the higher checkpoint of another owner, or nil. Such an owner
// is stranded: it cannot fetch the ads up to that checkpoint, because the publisher is unavailable. Nor can it merge the other owner's
// replica, because that replica spans several indexers or does not fit. The skipped range becomes a hole, which later plans fill.
//
// If the stranded owner has content, a merge is better than skipping, because a merge also applies the removals that the stranded owner
// has missed. strandedOwner therefore returns nil if another owner can make a merge possible by backfilling the whole chain; see
// mergeSource.
func (t *tally) strandedOwner(p peer.ID) *placement {
	cs := t.placements[p]
	for i, c := range cs {
		if !c.stranded || !t.owns(c) {
			continue
		}
		if !c.on.Reachable || slices.Contains(c.on.RefusedFills, p) || !t.fillsRanges(p) {
			continue
		}
		isAhead := func(other placement) bool {
			hasHigherMark := other.Mark != "" && other.Mark != c.Mark && other.Height > c.Height
			return other.Role == admin.RoleOwner && other.on.Reachable && hasHigherMark
		}
		prefersMerge := c.multihashes > 0 && t.mergeSource(p) != nil
		if slices.ContainsFunc(cs, isAhead) && !isFilling(cs) && !prefersMerge {
			return &cs[i]
		}
	}
	return nil
}

// hasSpans reports whether any of a publisher's indexers has borrowed ranges, or has spans. A span is a closed range that comes from a
// frozen tail or a copy (admin.PublisherRole.Spans).
func hasSpans(cs []placement) bool {
	return slices.ContainsFunc(cs, func(c placement) bool { return len(c.spans)+len(c.borrowed) > 0 })
}

// canLend reports whether a former owner has content beyond its checkpoint that its successor can borrow.
func (h Held) canLend() bool {
	mayHaveOwned := !h.filled || h.Continued != ""
	return h.Role == admin.RoleHolder && len(h.spans) > 0 && mayHaveOwned
}

package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fill"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file chooses where the holes of a replica (holes.go) are filled. The planner has only a rough idea of their size. The target
// measures it, stores what fits, and reports if nothing does. Later plans then find the rest of the hole, and choose again.

const (
	// roomyFactor is how many times its estimated size a range must fit into an owner before a repair relies on that owner alone.
	// The estimate omits the reserve for compactions, and the owner needs room for new advertisements.
	roomyFactor = 4
	// An indexer gets no range unless 1/minRoomDivisor of its capacity is free.
	minRoomDivisor = 32
)

// Unfilled describes the ranges that lack a replica, and that fit on no indexer.
type Unfilled struct {
	Publishers int
	Bytes      int64 // an estimate
	// OtherZones lists the zones of the other replicas of one of those publishers. The ranges belong in another zone.
	OtherZones []string
}

// SetFills records that an indexer can fill single ranges, except for the publishers whose last request it has rejected. Unless all
// responding indexers can, owners copy whole chains instead. It is a function and not a field, because Indexer is part of the exported API.
func SetFills(ix *Indexer, refused []peer.ID) { ix.fills, ix.refusedFills = true, refused }

// FillOf returns the request of a Backfill step that asks for a single range, and nil for all other steps.
func FillOf(s Step) *fill.Request { return s.fill }

// fillsRanges reports whether publisher p is repaired one range at a time.
func (t *tally) fillsRanges(p peer.ID) bool {
	return t.allFill && !slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on.Plain })
}

// fillHoles appends a step that fills one hole of s's publisher, unless enough replicas are complete or being completed.
func (t *tally) fillHoles(s *shortage, steps []Step) []Step {
	cs := t.placements[s.publisher]
	if isFilling(cs) {
		s.waiting = waitsFilling
	}
	// A holder that is filling a range cannot be attributed to a replica yet.
	if s.stepped || slices.ContainsFunc(cs, func(c placement) bool { return c.Filling && c.countsAsReplica() && !t.owns(c) }) {
		return steps
	}
	all := t.lineages(cs)
	missing := min(s.desired, s.owned)
	var broken []*lineage
	for _, l := range all {
		switch {
		case !t.owns(*l.owner):
		case l.hole == nil || l.owner.Filling:
			missing--
		default:
			broken = append(broken, l)
		}
	}
	if missing <= 0 || len(broken) == 0 {
		return steps
	}
	for _, l := range broken {
		others := slices.DeleteFunc(slices.Clone(all), func(other *lineage) bool { return other == l })
		if step, ok := t.fillStep(l, others, ReasonHole, func(*entry) bool { return true }); ok {
			return append(steps, step)
		}
	}
	if !slices.ContainsFunc(broken, func(l *lineage) bool { return t.mayFillSoon(l) }) {
		s.waiting = WaitsRoom
		t.noteUnfilled(s.publisher, min(missing, len(broken)), t.domainsOfOthers(broken[0].owner))
	}
	return steps
}

// noteUnfilled records that some replicas of publisher p have holes that fit nowhere. Its other replicas are in the given domains.
func (t *tally) noteUnfilled(p peer.ID, replicas int, others []holdings.Domain) {
	t.unfilled.Publishers++
	t.unfilled.Bytes += t.holeBytes(p) * int64(replicas)
	t.unfilled.OtherZones = t.zonesOf(others)
}

// domainsOfOthers returns the domains of the replicas that an owner does not head.
func (t *tally) domainsOfOthers(owner *placement) []holdings.Domain {
	domains := t.takenDomains(owner.Publisher, owner.on)
	for _, c := range t.placements[owner.Publisher] {
		if c.on != owner.on && t.owns(c) {
			domains = append(domains, c.on.domain)
		}
	}
	return domains
}

// mayFillSoon reports whether the owner of a replica has room for its hole, but cannot be given a range at the moment.
func (t *tally) mayFillSoon(l *lineage) bool {
	e, p := l.owner.on, l.owner.Publisher
	return t.hasRoomFor(e, p, l.hole.top) && (!e.Reachable || e.refusesFill(p))
}

// fillStep returns a step that fills the hole of a replica on one of the eligible indexers. others are the publisher's other replicas.
func (t *tally) fillStep(l *lineage, others []*lineage, why Reason, eligible func(*entry) bool) (Step, bool) {
	owner, p := l.owner, l.owner.Publisher
	bytes := t.holeBytes(p)
	target := t.fillTarget(l, others, bytes, eligible)
	if target == nil {
		return Step{}, false
	}
	step := Step{Kind: Backfill, Publisher: p, Indexer: target.ID, Why: why}
	// An owner that lacks all older content backfills it as a whole, which also brings the off-chain parts.
	lacksAll := len(l.hole.stops) == 0 && !l.hole.borrowed && l.hole.top == owner.Ranges[lastRunStart(owner.Ranges)].From
	if target != owner.on || !lacksAll || !target.isRoomyFor(bytes) {
		step.fill = &fill.Request{
			Publisher: p, Top: l.hole.top, Stops: l.hole.stops, Height: owner.Height,
			KeepsRoom: t.mustKeepRoom(target, p),
		}
		if l.hole.borrowed {
			step.fill.Height += owner.Above + uint64(max(owner.Pending, 0))
		}
	}
	target.promised += bytes
	owner.Filling = true
	return step, true
}

// fillTarget returns the indexer that should fill the hole of a replica, or nil. That is its owner if the hole seems to fit. Otherwise
// it is the indexer with the most room that belongs to no other replica, if possible in a zone that no other replica uses.
func (t *tally) fillTarget(l *lineage, others []*lineage, bytes int64, eligible func(*entry) bool) *entry {
	p := l.owner.Publisher
	inOthers := func(matches func(*entry) bool) bool {
		return slices.ContainsFunc(others, func(other *lineage) bool { return slices.ContainsFunc(other.members, matches) })
	}
	taken := slices.DeleteFunc(t.takenDomains(p, l.owner.on), func(d holdings.Domain) bool { return d == l.owner.on.domain })
	candidates := slices.DeleteFunc(slices.Clone(t.indexers), func(e *entry) bool {
		isApart := !slices.Contains(taken, e.domain) && !inOthers(func(other *entry) bool { return other == e })
		return !t.canFill(e, p) || e.refusesFill(p) || !eligible(e) || !t.hasRoomFor(e, p, l.hole.top) || !isApart
	})
	if l.owner.on.isRoomyFor(bytes) && t.hasRoomFor(l.owner.on, p, l.hole.top) && !slices.Contains(candidates, l.owner.on) {
		return nil // a short absence or a rejection is no reason to divide the replica
	}
	if len(candidates) == 0 {
		return nil
	}
	sharesZone := func(e *entry) bool {
		return e.domain != l.owner.on.domain && inOthers(func(other *entry) bool { return other.domain == e.domain })
	}
	// Any other indexer could no longer continue another replica, unless the range were copied again.
	// If a drained indexer has parts of several replicas, the estimate is that of all holes, and this one may well be empty.
	isOneOfSeveral := t.isOnDrainingIndexer(p) && slices.ContainsFunc(others, func(other *lineage) bool { return other.hole != nil })
	isOwnerWithRoom := func(e *entry) bool {
		return e == l.owner.on && (isOneOfSeveral || e.isRoomyFor(bytes) || len(others) > 0 && e.Room >= e.promised+bytes)
	}
	return slices.MinFunc(candidates, func(a, b *entry) int {
		return cmp.Or(
			falseFirst(isOwnerWithRoom(b), isOwnerWithRoom(a)),
			falseFirst(a.Standby, b.Standby),
			falseFirst(sharesZone(a), sharesZone(b)),
			mostRoomFirst(a, b),
		)
	})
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
	return e.fills && e.Reachable && !e.Frozen && !e.Lost && !e.Draining && (!e.NoNew || t.ownsNow(e, p)) && t.allowed(e, p)
}

// refusesFill reports whether the indexer has recently rejected a step for publisher p.
func (e *entry) refusesFill(p peer.ID) bool {
	return e.refused[p] || slices.Contains(e.refusedFills, p)
}

// isRoomyFor reports whether the indexer has ample room for some bytes, besides the ranges that this plan gives it.
func (e *entry) isRoomyFor(bytes int64) bool {
	return e.Room < 0 || e.Room >= roomyFactor*(e.promised+bytes)
}

// hasRoomFor reports whether the range of publisher p that ends at top is worth an attempt at an indexer.
func (t *tally) hasRoomFor(e *entry, p peer.ID, top string) bool {
	hasFailed := slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on == e && c.unfilledTo == top })
	return !hasFailed && (e.Room < 0 || e.Room > (e.Room+e.Stored)/minRoomDivisor)
}

// mustKeepRoom returns the value of fill.Request.KeepsRoom. A drain must not stop ingest, whereas a lost replica takes precedence.
func (t *tally) mustKeepRoom(e *entry, p peer.ID) bool {
	return t.isOnDrainingIndexer(p) && t.isNeededForIngest(e)
}

// isNeededForIngest reports whether the publishers of an indexer would have too few owners if it froze.
func (t *tally) isNeededForIngest(e *entry) bool {
	others := 0
	for _, other := range t.indexers {
		if other != e && other.acceptsPublishers() {
			others++
		}
	}
	return others < t.v.Replication
}

// holeBytes estimates the size of what a replica of publisher p lacks. The best evidence is an indexer that had no room for it, followed by
// the content of the indexers that are leaving.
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

// mayCopyAll reports whether an owner has the room to backfill the whole chain, which merges and off-chain parts require.
func (t *tally) mayCopyAll(owner placement) bool {
	if !t.fillsRanges(owner.Publisher) {
		return true
	}
	if owner.unfilledBytes > 0 {
		return false
	}
	var stored int64
	for _, c := range t.placements[owner.Publisher] {
		stored += c.bytes()
	}
	return owner.hasCompleteReplica() || owner.on.isRoomyFor(stored/int64(t.desiredReplicas(owner.Publisher)))
}

// strandedOwner returns an owner of publisher p that should continue from the higher checkpoint of another owner, or nil. It cannot reach
// that checkpoint, because the publisher is unavailable and the other replica is divided. The range in between then becomes a hole.
//
// A merge is better if the owner has content, because it also applies the removals that the owner has missed. It requires that the other
// owner has room for the whole chain.
func (t *tally) strandedOwner(p peer.ID) *placement {
	cs := t.placements[p]
	for i, c := range cs {
		if !c.stranded || !t.owns(c) || !c.on.Reachable || slices.Contains(c.on.refusedFills, p) || !t.fillsRanges(p) {
			continue
		}
		isAhead := func(other placement) bool {
			hasOtherMark := other.Mark != "" && other.Mark != c.Mark
			return other.Role == admin.RoleOwner && other.on.Reachable && hasOtherMark && other.Height > c.Height
		}
		if slices.ContainsFunc(cs, isAhead) && !isFilling(cs) && !isHidden(cs) && (c.multihashes == 0 || t.mergeSource(p) == nil) {
			return &cs[i]
		}
	}
	return nil
}

// fillWithinZone returns a step that makes the zone of an incomplete owner depend less on other zones.
func (t *tally) fillWithinZone(owner *placement) (Step, bool) {
	cs := t.placements[owner.Publisher]
	others := slices.DeleteFunc(t.lineages(cs), func(l *lineage) bool { return l.owner.on.domain != owner.on.domain || l.owner == owner })
	inZone := func(e *entry) bool { return e.domain == owner.on.domain }
	l := trace(owner, cs, inZone)
	awaitsRepair := t.keepsZonesApart(owner.Publisher) && t.lacksReplicas(owner.Publisher, t.ownerDomains(owner.Publisher))
	if l.hole == nil || owner.reported == nil || awaitsRepair {
		return Step{}, false
	}
	step, ok := t.fillStep(l, others, ReasonZone, inZone)
	if !ok && !t.mayFillSoon(l) && !t.lacksReplicas(owner.Publisher, t.ownerDomains(owner.Publisher)) {
		t.noteUnfilled(owner.Publisher, 1, t.domainsOfOthers(owner))
	}
	return step, ok
}

// joinsOtherReplica reports whether an indexer that took publisher p over from another one would then belong to two replicas.
func (t *tally) joinsOtherReplica(e *entry, p peer.ID, previous *entry) bool {
	cs := t.placements[p]
	hasContent := func(c placement) bool { return c.on == e && len(c.stored()) > 0 }
	if previous == nil || !slices.ContainsFunc(cs, hasContent) {
		return false
	}
	return slices.ContainsFunc(t.lineages(cs), func(l *lineage) bool { return l.has(e) && !l.has(previous) })
}

// hasSpans reports whether an indexer has content of a publisher beyond its ranges that another one may rely on.
func hasSpans(cs []placement) bool {
	return slices.ContainsFunc(cs, func(c placement) bool { return len(c.spans)+len(c.borrowed) > 0 })
}

// canLend reports whether a former owner has content beyond its checkpoint that its successor can borrow.
func (h Held) canLend() bool {
	return h.Role == admin.RoleHolder && len(h.spans) > 0 && (!h.filled || h.Continued != "")
}

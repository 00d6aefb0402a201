package plan

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Decide returns what gives every wanted publisher its owners and replicas, and balances the load. A plan has these properties:
//
//  1. No publisher is given to an indexer that is frozen, unreachable, draining or lost, or that refuses it. A pinned publisher is given
//     only to indexers whose Presets list it.
//  2. A publisher's owners are in different zones as far as the pool has them. Apart from that, a new owner is chosen by these criteria,
//     in order: it is not on standby; it lists the publisher in Indexer.Preferred; it has the lowest load index, including the load that
//     this plan gives it (see loadIndex); it has the fewest publishers; it has the lowest ID.
//  3. A Release step is planned in only three cases: for a publisher that has expired, for one that never had an advertisement, and
//     when content is replaced by or at a foreign member. All other deletions are drops, which the members approve themselves.
//  4. Load moves from the most loaded to the least loaded indexers, in few moves, until each is near its share (see balance).
func Decide(v View) Decision {
	t := newTally(v)
	d := Decision{Publishers: len(t.keepers), Steps: t.forgetExpired(), IsOnHold: v.Unread > 0}
	foreignSteps, publishers := t.planForeign(t.publishersToPlace(&d))
	d.Steps = append(d.Steps, foreignSteps...)
	d.Pool = t.pool()
	plan := d.Pool.Plan(publishers)

	for _, s := range plan.Steps {
		switch {
		case s.Verb != placement.Own:
			d.Work = append(d.Work, s)
		case !d.IsOnHold || t.mustReplaceOwner(s.Publisher):
			d.Steps = append(d.Steps, Step{Kind: Assign, Publisher: s.Publisher, Indexer: s.Member, Why: t.reasonToOwn(s.Publisher)})
			t.busy[s.Publisher] = true
		}
	}
	for _, p := range publishers {
		if !d.IsOnHold {
			d.Censuses = append(d.Censuses, t.censusesOf(d.Pool, p)...)
		}
		stores := func(id peer.ID) bool {
			return !t.indexer(id).Frozen && (!t.heldBy(t.indexer(id), p).isClosed() || t.Accepts(id, p))
		}
		hasForeignOwner := t.foreignOwners[p] > 0 || t.count(p, func(c keeper) bool { return c.on.isForeign && t.owns(c) }) > 0
		if !hasForeignOwner && !slices.ContainsFunc(plan.Owners[p], stores) {
			d.Homeless = append(d.Homeless, p)
		}
	}
	d.Unplaced = len(d.Homeless)
	d.Unfilled = t.unfilledOf(plan)
	d.TakenZones = t.zonesOfCramped(d.Pool, plan)
	d.Waits, d.Stuck = t.waitsOfDrains(plan)
	d.Steps = append(d.Steps, t.balance(plan.Owners)...)
	return d
}

// censusesOf returns a census for each reader of a publisher's chain that may have anything to adopt, replace or kill.
func (t *tally) censusesOf(pool *placement.Pool, p peer.ID) (censuses []Census) {
	keeping := placement.Pool{Members: make([]placement.Member, 0, len(t.keepers[p]))} // a large pool has many other members
	for _, c := range t.keepers[p] {
		if c.on.member != nil {
			keeping.Members = append(keeping.Members, *c.on.member)
		}
	}
	for _, c := range t.keepers[p] {
		if !c.IsReader || !c.on.Reachable || c.on.isForeign {
			continue
		}
		if lost := t.missedMembers(p, c.Log); len(lost) > 0 || keeping.NeedsCensus(p, c.Log) {
			censuses = append(censuses, Census{Census: pool.Census(p, c.Log), Publisher: p, Reader: c.on.ID, Lost: lost})
		}
	}
	return censuses
}

// missedMembers returns the value of Census.Lost.
func (t *tally) missedMembers(p peer.ID, reader segment.Report) (lost []LostMember) {
	if t.count(p, func(c keeper) bool { return c.on.Lost }) == 0 {
		return nil
	}
	var others []segment.Report
	for _, c := range t.keepers[p] {
		if !c.on.Lost {
			others = append(others, c.Log)
		}
	}
	for _, c := range t.keepers[p] {
		if c.on.Lost && c.HasLog && (c.on.IsGone || !placement.Covers(others, c.Log)) {
			hasUnknownItems := !placement.Covers(append(slices.Clip(others), placement.Logged(reader)), c.Log)
			lost = append(lost, LostMember{ID: c.on.ID, HasUnknownItems: hasUnknownItems})
		}
	}
	return lost
}

// unfilledOf returns the value of Decision.Unfilled. It omits pinned publishers, because another machine would not get them.
func (t *tally) unfilledOf(plan placement.Plan) Unfilled {
	u := Unfilled{OtherZones: slices.Sorted(maps.Keys(plan.KeptIn))}
	for i, p := range plan.Short {
		if !t.pinned[p] {
			u.Publishers++
			u.Bytes += int64(plan.ShortBytes[i])
		}
	}
	for _, step := range plan.Steps {
		if step.Verb == placement.Copy && u.Publishers > 0 {
			u.Copying += int64(step.Bytes)
		}
	}
	for p, bytes := range plan.UnplacedLogs {
		if !t.pinned[p] {
			u.Publishers++
			u.Bytes += int64(bytes)
		}
	}
	return u
}

// publishersToPlace returns the sorted publishers that are to have replicas. It adds the steps for those that never had an advertisement.
func (t *tally) publishersToPlace(d *Decision) (publishers []peer.ID) {
	all := slices.AppendSeq(slices.Collect(maps.Keys(t.keepers)), maps.Keys(t.wanted))
	slices.Sort(all)
	for _, p := range slices.Compact(all) {
		switch isNew := len(t.keepers[p]) == 0; {
		case t.isExempt(p) || t.isUnnamed(p):
		case isNew && (t.v.Unread > 0 || t.unprovenQuota == 0):
			d.Homeless = append(d.Homeless, p)
		case isNew:
			t.unprovenQuota--
			publishers = append(publishers, p)
		case t.isStale(p):
			if i := slices.IndexFunc(t.keepers[p], keeper.acceptsSteps); i >= 0 {
				d.Steps = append(d.Steps, Step{Kind: Release, Publisher: p, Indexer: t.keepers[p][i].on.ID, Why: ReasonStale})
			}
		default:
			publishers = append(publishers, p)
		}
	}
	return publishers
}

// isUnnamed reports whether a publisher is waiting for the migration of the pool. A plan would not know of some of its items.
func (t *tally) isUnnamed(p peer.ID) bool {
	return t.count(p, func(c keeper) bool { return !c.on.Lost && c.Log.IsUnnamed }) > 0
}

// mustReplaceOwner reports whether a publisher has no owner that stores its new content, but one that has stopped doing so.
func (t *tally) mustReplaceOwner(p peer.ID) bool {
	return t.count(p, t.owns) == 0 && t.count(p, func(c keeper) bool { return c.IsOwner }) > 0
}

// reasonToOwn returns why a publisher needs another owner.
func (t *tally) reasonToOwn(p peer.ID) Reason {
	if len(t.keepers[p]) == 0 {
		return ReasonNew
	}
	for _, c := range t.keepers[p] {
		switch {
		case !c.IsOwner || c.on.Lost:
		case c.on.Draining:
			return ReasonDrain
		case c.on.Frozen:
			return ReasonFrozen
		case !t.allowed(c.on, p):
			return ReasonPinned
		}
	}
	if t.count(p, t.owns) >= t.wantedOwners(p) {
		return ReasonZone
	}
	return ReasonCopies
}

// zonesOfCramped returns the value of Decision.TakenZones: for each owner without room, the zones of the publisher's other owners.
func (t *tally) zonesOfCramped(pool *placement.Pool, plan placement.Plan) (sets [][]string) {
	for _, p := range plan.Cramped {
		q, owners := pool.Quorum(p), plan.Owners[p]
		for i := 0; i < q.Members && q.Zones == q.Members; i++ {
			if i < len(owners) && !t.indexer(owners[i]).Frozen {
				continue
			}
			var zones []string
			for n, id := range owners {
				if zone := t.indexer(id).Zone; n != i && zone != "" {
					zones = append(zones, zone)
				}
			}
			slices.Sort(zones)
			if at, known := slices.BinarySearchFunc(sets, zones, slices.Compare); !known && len(zones) > 0 {
				sets = slices.Insert(sets, at, zones)
			}
		}
	}
	return sets
}

// obstacle returns why a publisher cannot get all of its replicas, or "".
func (t *tally) obstacle(p peer.ID, plan placement.Plan, isShort bool) Reason {
	switch owners, isPlanned := plan.Owners[p]; {
	case t.denied[p]:
		return waitsDenied
	case t.v.Unread > 0:
		return WaitsUnread
	case !isPlanned && (t.busy[p] || t.isUnnamed(p)):
		return waitsBusy
	case len(owners)+t.foreignOwners[p] < t.wantedOwners(p) && !t.isStale(p):
		return WaitsTarget
	case isShort:
		return WaitsRoom
	}
	return ""
}

// waitsOfDrains returns the values of Decision.Waits and Decision.Stuck.
func (t *tally) waitsOfDrains(plan placement.Plan) (map[peer.ID]Wait, map[peer.ID]int) {
	waits, stuck, short := make(map[peer.ID]Wait), make(map[peer.ID]int), setOf(plan.Short)
	for _, e := range t.indexers {
		if !e.Draining || len(e.Held) == 0 {
			continue
		}
		w := Wait{Publishers: len(e.Held), Example: e.Held[0].Publisher, Reason: WaitsReplicas}
		for _, h := range e.Held {
			why := t.obstacle(h.Publisher, plan, short[h.Publisher])
			if why != WaitsTarget && why != WaitsRoom {
				continue
			}
			if stuck[e.ID]++; stuck[e.ID] == 1 {
				w.Example, w.Reason = h.Publisher, why
			}
		}
		w.Replicas = t.desiredReplicas(w.Example)
		if !e.Reachable {
			w.Reason = waitsDraining
		}
		waits[e.ID] = w
	}
	return waits, stuck
}

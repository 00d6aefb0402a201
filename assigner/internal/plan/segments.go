package plan

// This file plans for a pool that has segments. Package placement makes the decisions. The code here gives it the operator's wishes and the
// load, and converts its steps.

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
	place "github.com/signpost-index/signpost/internal/replicas/placement"
)

// Replicas implements placement.Policy.
func (t *tally) Replicas(p peer.ID) int { return max(t.wantedOwners(p)-t.foreignOwners[p], 1) }

// wantedOwners returns the number of owners that a publisher should have, including foreign ones.
func (t *tally) wantedOwners(p peer.ID) int {
	if n := len(t.pinnedTo[p]); n > 0 {
		return min(t.desiredReplicas(p), n)
	}
	return max(t.desiredReplicas(p), 1)
}

// Allows implements placement.Policy.
func (t *tally) Allows(member, p peer.ID) bool { return !t.pinned[p] || t.indexer(member).presets[p] }

// Accepts implements placement.Policy.
func (t *tally) Accepts(member, p peer.ID) bool {
	e := t.indexer(member)
	return e.isCandidate() && !e.refused[p] && (!e.OwnOnly || t.v.Own[p])
}

// Compare implements placement.Policy. If there are too many owners, the newest stays, because a move has just added it.
func (t *tally) Compare(p, a, b peer.ID) int {
	ea, eb := t.indexer(a), t.indexer(b)
	ha, hb := t.heldBy(ea, p), t.heldBy(eb, p)
	order := 0
	if ha.log != nil && hb.log != nil && ha.log.Role != segment.Holder {
		newest := slices.MaxFunc(t.placements[p], func(x, y placement) int {
			return cmp.Or(falseFirst(x.Role == admin.RoleOwner, y.Role == admin.RoleOwner), x.since.Compare(y.since))
		}).on
		order = cmp.Or(cmp.Compare(ha.log.Role, hb.log.Role), falseFirst(ea != newest, eb != newest))
	}
	isPreferred := func(e *entry) bool { return slices.Contains(t.prefer[p], e) }
	order = cmp.Or(order, falseFirst(ea.Standby, eb.Standby), falseFirst(!isPreferred(ea), !isPreferred(eb)))
	return cmp.Or(order, falseFirst(!ea.betterThan(eb), !eb.betterThan(ea)))
}

// Assign implements placement.Policy.
func (t *tally) Assign(member, p peer.ID) { t.addLoad(t.indexer(member), t.loadOf(p), 1) }

// heldBy returns an indexer's role for a publisher, or the zero value.
func (t *tally) heldBy(e *entry, p peer.ID) *Held {
	for i, c := range t.placements[p] {
		if c.on == e {
			return &t.placements[p][i].Held
		}
	}
	return new(Held)
}

func (t *tally) count(p peer.ID, match func(placement) bool) (n int) {
	for _, c := range t.placements[p] {
		if match(c) {
			n++
		}
	}
	return n
}

// pool returns the input of package placement.
func (t *tally) pool() *place.Pool {
	pool := &place.Pool{Policy: t, StaysPut: t.v.StaysPut}
	for _, e := range t.indexers {
		if e.Lost || e.isForeign {
			continue
		}
		m := place.Member{
			ID: e.ID, Zone: e.Zone, Room: e.roomForCopies(), IsDown: !e.Reachable, IsDraining: e.Draining, IsPaused: e.Frozen && !e.Full,
			IsStandby: e.Standby, IsDamaged: e.Damaged, Reports: make(map[peer.ID]segment.Report, len(e.Held)),
			Closed: make(map[peer.ID]bool),
		}
		for i := range e.Held {
			h := &e.Held[i]
			m.Reports[h.Publisher] = h.report()
			if h.isClosed() {
				m.Closed[h.Publisher] = true
			}
		}
		pool.Members = append(pool.Members, m)
	}
	return pool
}

// report returns what the indexer has of the publisher's log. An indexer that has no logs reports only its role.
func (h *Held) report() segment.Report {
	switch {
	case h.log != nil:
		return h.log.Report
	case h.Role == admin.RoleOwner:
		return segment.Report{Role: segment.Owner}
	}
	return segment.Report{}
}

// isClosed reports whether the indexer keeps the log, but has stopped storing the publisher's content to make room for own publishers.
func (h *Held) isClosed() bool { return h.Role == admin.RoleHolder && h.report().Role == segment.Owner }

// roomForCopies returns the value of placement.Member.Room.
func (ix *Indexer) roomForCopies() uint64 {
	const unlimited = 1 << 60
	switch {
	case ix.Frozen:
		return 0
	case ix.SegmentRoom < 0:
		return unlimited
	}
	return uint64(max(ix.SegmentRoom, 1)) // it still accepts new advertisements
}

// decideSegments implements Decide.
func (t *tally) decideSegments() Decision {
	d := Decision{Publishers: len(t.placements), Stuck: make(map[peer.ID]int), Steps: t.forgetExpired()}
	foreignSteps, publishers := t.planForeign(t.publishersToPlace(&d))
	d.Steps = append(d.Steps, foreignSteps...)
	pool := t.pool()
	plan := pool.Plan(publishers)

	orders := orderBook{t: t, pool: pool}
	for _, s := range plan.Steps {
		switch {
		case t.v.Unread > 0 && (s.Verb != place.Own || !t.mustReplaceOwner(s.Publisher)):
			// The members that have not responded yet may have what seems to be missing.
		case s.Verb == place.Own:
			d.Steps = append(d.Steps, Step{Kind: Assign, Publisher: s.Publisher, Indexer: s.Member, Why: t.reasonToOwn(s.Publisher)})
			t.busy[s.Publisher] = true
		default:
			orders.add(s)
		}
	}
	for _, p := range publishers {
		if t.v.Unread == 0 {
			orders.addCensus(p)
		}
		stores := func(id peer.ID) bool {
			return !t.indexer(id).Frozen && (!t.heldBy(t.indexer(id), p).isClosed() || t.Accepts(id, p))
		}
		if t.foreignOwners[p] == 0 && !slices.ContainsFunc(plan.Owners[p], stores) {
			d.Homeless = append(d.Homeless, p)
		}
	}
	d.Orders, d.Unplaced = orders.byIndexer(), len(d.Homeless)
	d.Unfilled = t.unfilledOf(plan)
	d.TakenZones = t.zonesOfCramped(pool, plan)
	d.Workload = workloadOf(pool, plan.Steps)
	d.Waits = t.waitsOfDrains(plan, d.Stuck)
	for _, move := range t.balance(nil) {
		d.Steps = append(d.Steps, Step{Kind: Assign, Publisher: move.Publisher, Indexer: move.Indexer, Why: move.Why})
	}
	return d
}

// unfilledOf returns the value of Decision.Unfilled. It omits pinned publishers, because another machine would not get them.
func (t *tally) unfilledOf(plan place.Plan) Unfilled {
	u := Unfilled{OtherZones: slices.Sorted(maps.Keys(plan.KeptIn))}
	for i, p := range plan.Short {
		if !t.pinned[p] {
			u.Publishers++
			u.Bytes += int64(plan.ShortBytes[i])
		}
	}
	return u
}

// publishersToPlace returns the sorted publishers that are to have replicas. It adds the steps for those that never had an advertisement.
func (t *tally) publishersToPlace(d *Decision) (publishers []peer.ID) {
	all := slices.AppendSeq(slices.Collect(maps.Keys(t.placements)), maps.Keys(t.wanted))
	slices.Sort(all)
	for _, p := range slices.Compact(all) {
		switch isNew := len(t.placements[p]) == 0; {
		case t.isExempt(p) || t.isUnnamed(p):
		case isNew && (t.v.Unread > 0 || t.unprovenQuota == 0):
			d.Homeless = append(d.Homeless, p)
		case isNew:
			t.unprovenQuota--
			publishers = append(publishers, p)
		case t.isStale(p):
			if i := slices.IndexFunc(t.placements[p], placement.acceptsSteps); i >= 0 {
				d.Steps = append(d.Steps, Step{Kind: Release, Publisher: p, Indexer: t.placements[p][i].on.ID, Why: ReasonStale})
			}
		default:
			publishers = append(publishers, p)
		}
	}
	return publishers
}

// isUnnamed reports whether a publisher is waiting for the migration of the pool. A plan would not know of some of its items.
func (t *tally) isUnnamed(p peer.ID) bool {
	return t.count(p, func(c placement) bool { return !c.on.Lost && c.report().IsUnnamed }) > 0
}

// mustReplaceOwner reports whether a publisher has no owner that stores its new content, but one that has stopped doing so.
func (t *tally) mustReplaceOwner(p peer.ID) bool {
	return t.count(p, t.owns) == 0 && t.count(p, func(c placement) bool { return c.Role == admin.RoleOwner }) > 0
}

// reasonToOwn returns why a publisher needs another owner.
func (t *tally) reasonToOwn(p peer.ID) Reason {
	if len(t.placements[p]) == 0 {
		return ReasonNew
	}
	for _, c := range t.placements[p] {
		switch {
		case c.Role != admin.RoleOwner || c.on.Lost:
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
func (t *tally) zonesOfCramped(pool *place.Pool, plan place.Plan) (sets [][]string) {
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
func (t *tally) obstacle(p peer.ID, plan place.Plan, isShort bool) Reason {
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

// waitsOfDrains returns the value of Decision.Waits, and counts the publishers that have no place in stuck.
func (t *tally) waitsOfDrains(plan place.Plan, stuck map[peer.ID]int) map[peer.ID]Wait {
	waits, short := make(map[peer.ID]Wait), setOf(plan.Short)
	for _, e := range t.indexers {
		if !e.Draining || len(e.Held) == 0 {
			continue
		}
		w := Wait{Publishers: len(e.Held), Example: e.Held[0].Publisher, Reason: waitsReplicas}
		for _, h := range e.Held {
			why := t.obstacle(h.Publisher, plan, short[h.Publisher])
			if why != WaitsTarget && why != WaitsRoom {
				continue
			}
			if stuck[e.ID]++; stuck[e.ID] == 1 {
				w.Example, w.Reason = h.Publisher, why
			}
		}
		if stuck[e.ID] == 0 {
			h := t.heldBy(e, w.Example)
			if result := t.compareForDrain(placement{e, *h, h}); result.Indexer != "" {
				w.Reason, w.Result = "", result
			}
		}
		if !e.Reachable {
			w.Reason = waitsDraining
		}
		waits[e.ID] = w
	}
	return waits
}

// accountOfSegments implements AccountOf.
func (t *tally) accountOfSegments(p peer.ID) Account {
	a := Account{Wished: t.desiredReplicas(p)}
	var kept, leaving []segment.Report
	for _, c := range t.placements[p] {
		if c.countsAsReplica() {
			kept = append(kept, c.report())
		} else {
			leaving = append(leaving, c.report())
		}
	}
	a.Whole = place.Redundancy(kept, leaving, len(kept))
	for _, e := range t.pinnedTo[p] {
		a.Bound = append(a.Bound, e.ID)
	}
	var plan place.Plan
	if !t.isExempt(p) && !t.isUnnamed(p) {
		_, copied := t.planForeign([]peer.ID{p})
		plan = t.pool().Plan(copied)
	}
	a.Waiting = t.obstacle(p, plan, len(plan.Short) > 0)
	if a.Waiting == "" && len(plan.Cramped) > 0 {
		a.Waiting = WaitsTarget
	}
	if a.Waiting == "" && t.isOnDrainingIndexer(p) {
		a.Waiting = waitsReplicas
	}
	return a
}

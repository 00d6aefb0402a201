package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// shortage is the planning state of a publisher that needs a step or is waiting for one.
type shortage struct {
	publisher peer.ID
	desired   int
	missing   int // number of owners to add
	owned     int // number of active owners, including those that this plan adds
	// sources are the indexers from which the publisher can be handed off: they have to give it up, and no other indexer has taken over
	// from them yet. The source that is furthest along the chain is first.
	sources []placement
	partial int    // number of owners that will never have the start of the chain
	surplus int    // number of owners beyond the desired number
	stale   bool   // the publisher never served an ad
	stepped bool   // this plan adds or stops an owner of the publisher
	waiting Reason // why a missing owner or replica cannot be added now
}

const (
	WaitsUnread   Reason = "some indexers have not responded yet"
	WaitsSource   Reason = "the previous owner is unreachable"
	waitsBusy     Reason = "a step is in progress"
	WaitsTarget   Reason = "no indexer can accept the publisher"
	WaitsOwner    Reason = "the publisher has too many owners, and one of them is unreachable"
	WaitsRoom     Reason = "no indexer has room for a range that lacks a replica"
	waitsDenied   Reason = "the policy denies the publisher"
	waitsFilling  Reason = "older ads are being fetched"
	waitsReplicas Reason = "other indexers do not have all content of the draining indexer yet"
	waitsZone     Reason = "the publisher has too many owners, and the one in another zone is catching up"
	waitsUnproven Reason = "too many assigned publishers have never served an advertisement"
)

// shortages returns the publishers that need a step or are waiting for one, sorted by ID. They can be determined
// before any step is planned, because a step for one publisher does not change what another needs.
func (t *tally) shortages() []shortage {
	var short []shortage
	check := func(p peer.ID) {
		if t.isExempt(p) {
			return
		}
		if s := t.shortageOf(p); t.needsStep(&s) {
			short = append(short, s)
		}
	}
	for p := range t.placements {
		check(p)
	}
	for p := range t.wanted {
		if _, known := t.placements[p]; !known {
			check(p)
		}
	}
	slices.SortFunc(short, func(a, b shortage) int { return cmp.Compare(a.publisher, b.publisher) })
	return short
}

// needsStep reports whether some phase of the plan has to examine s's publisher.
func (t *tally) needsStep(s *shortage) bool {
	switch p := s.publisher; {
	case s.missing > 0, s.surplus > 0, s.owned == 0, t.replacedOwner(s) != nil:
		return true // the publisher's owners must change
	case t.lacksReplicas(p, s.desired), t.lacksOffChainReplicas(p), t.findUnreached(p) != nil:
		return true // some content must be copied
	case t.mergeSource(p) != nil, t.strandedOwner(p) != nil:
		return true // an owner cannot catch up without a repair
	}
	return s.stale || t.isOnDrainingIndexer(s.publisher)
}

func (t *tally) shortageOf(p peer.ID) shortage {
	s := shortage{publisher: p, desired: t.desiredReplicas(p)}
	copies := t.placements[p]
	if len(copies) == 0 && t.v.Unread > 0 {
		s.waiting = WaitsUnread
		return s
	}
	if t.isStale(p) {
		s.stale, s.owned = true, len(copies)
		return s
	}
	s.missing = s.desired - t.v.Unread
	continued := withSuccessor(copies)
	for _, c := range copies {
		switch {
		case t.owns(c):
			s.owned++
			if t.lacksBeginning(c) {
				s.partial++
			} else {
				s.missing--
			}
			if !c.on.Plain || c.Continued == "" {
				s.surplus++
			}
		case t.handoffReason(c) == "" || c.on.spent[p] || continued[c.on]:
			// Skip this indexer: it is not an active owner, and the publisher cannot be handed off from it.
		case c.on.Reachable && (c.on.Plain || !c.on.refused[p]):
			s.sources = append(s.sources, c)
		default:
			// This indexer must hand the publisher off, but is unreachable or has rejected a step. Do not count its successor as missing,
			// so that the plan waits for the handoff instead of assigning another owner.
			s.missing--
			s.waiting = WaitsSource
		}
	}
	s.surplus -= s.desired
	if s.missing > len(s.sources) && s.waiting == "" {
		s.sources = append(s.sources, t.substituteSource(&s)...)
	}
	slices.SortFunc(s.sources, newestContentFirst)
	// If the chain has spans or borrowed ranges, put the sources that are still owners before the holders. The new owner must borrow the
	// ranges that all earlier owners have beyond the checkpoint, and only the most recent owner knows all of those ranges.
	if hasSpans(copies) {
		slices.SortStableFunc(s.sources, func(a, b placement) int {
			return falseFirst(a.Role != admin.RoleOwner, b.Role != admin.RoleOwner)
		})
		t.replaceOutdatedSources(p, s.sources)
	}
	return s
}

func highestFirst(a, b placement) int {
	return cmp.Or(cmp.Compare(b.Height, a.Height), cmp.Compare(a.on.ID, b.on.ID))
}

// setUnprovenQuota sets t.unprovenQuota. A publisher is unproven until an indexer has fetched an ad from it, and each
// assigned publisher that is still unproven uses up one unit of the quota. A publisher on an indexer without the roles
// API does not count, because that indexer does not report how many ads it has.
func (t *tally) setUnprovenQuota() {
	t.unprovenQuota = -1
	if t.v.MaxStrangers == 0 {
		return
	}
	t.unprovenQuota = t.v.MaxStrangers
	for _, cs := range t.placements {
		if !slices.ContainsFunc(cs, func(c placement) bool { return c.on.Plain || c.Height > 0 || c.Pending > 0 }) {
			t.unprovenQuota = max(t.unprovenQuota-1, 0)
		}
	}
}

// isStale reports whether some indexer has publisher p, but p has never served an advertisement and has no stored announce.
func (t *tally) isStale(p peer.ID) bool {
	cs := t.placements[p]
	return len(cs) > 0 && !t.wanted[p] && !slices.ContainsFunc(cs, func(c placement) bool { return !c.Stale })
}

// handoffReason returns the reason why the publisher should be handed off from c's indexer, or "" if it should not.
func (t *tally) handoffReason(c placement) Reason {
	mayHaveContent := len(c.Ranges) > 0 || c.on.Plain || c.canLend()
	switch {
	case c.on.Lost || !mayHaveContent:
		return ""
	case c.on.Plain && !c.on.Frozen:
		return "" // an indexer without the roles API cannot be told to stop
	case c.on.Frozen:
		return ReasonFrozen
	case c.Role == admin.RoleHolder:
		return ReasonClosed
	case c.on.Draining:
		return ReasonDrain
	case !t.allowed(c.on, c.Publisher):
		return ReasonPinned
	}
	return ""
}

func (t *tally) handOff(s *shortage, steps []Step) []Step {
	sources := slices.Clone(s.sources)
	for s.missing > 0 {
		// An earlier iteration may have chosen one of the sources as a new owner. That indexer must not hand the publisher off.
		sources = slices.DeleteFunc(sources, func(c placement) bool { return t.ownsNow(c.on, s.publisher) })
		if len(sources) == 0 {
			break
		}
		n, e := t.matchSource(s, sources)
		if e == nil {
			s.waiting = WaitsTarget
			// The handoff is only postponed. Clear s.missing, so that assign does not add an owner that would ingest the whole chain
			// instead.
			s.missing = 0
			break
		}
		from := sources[n]
		sources = slices.Delete(sources, n, n+1)
		// handoffReason can be empty for a source that substituteSource has chosen.
		why := cmp.Or(t.handoffReason(from), ReasonCopies)
		// Assign instead of handing off in two cases:
		//   - The new owner is the previous owner, which resumes where it stopped.
		//   - The new owner could not backfill the older ads later, so it must start at the beginning of the chain.
		if e == from.on || t.lacksBeginning(placement{on: e, Held: Held{Publisher: s.publisher, Continued: from.on.ID}}) {
			steps = append(steps, t.toAssign(s, e, why))
			continue
		}
		t.addOwner(e, s.publisher, from.on.ID)
		s.given()
		steps = append(steps, Step{Kind: Handoff, Publisher: s.publisher, Indexer: e.ID, From: from.on.ID, Why: why})
	}
	return steps
}

// matchSource chooses the next handoff. It returns the index of the source in sources, and the new owner, which is nil if no indexer can
// accept the publisher.
//
// It chooses the new owner as the best successor of sources[0]. That indexer may be an even better successor of another source, for
// example of one in its own zone, or of one whose content it would not store again (see rankOf). The handoff is then from that other
// source.
func (t *tally) matchSource(s *shortage, sources []placement) (int, *entry) {
	p, first := s.publisher, sources[0].on
	if t.keepsZonesApart(p) {
		return t.matchSourceApart(s, sources)
	}
	e := t.choose(p, first)
	if e == nil || !t.fillsRanges(p) {
		return 0, e
	}
	for n, other := range sources {
		if other.Role == admin.RoleOwner && other.on != e && t.rankOf(e, p, other.on).less(t.rankOf(e, p, first)) {
			return n, e
		}
	}
	return 0, e
}

func (t *tally) ownsNow(e *entry, p peer.ID) bool {
	return slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on == e && t.owns(c) })
}

func (s *shortage) given() {
	s.missing--
	s.owned++
	s.stepped = true
}

func (t *tally) assign(s *shortage, steps []Step) []Step {
	unproven := len(t.placements[s.publisher]) == 0
	if unproven && s.missing > 0 && t.unprovenQuota == 0 {
		s.waiting = waitsUnproven
		return steps
	}
	for s.missing > 0 {
		e := t.chooseApart(s.publisher, nil)
		if e == nil && s.owned == 0 {
			e = t.choose(s.publisher, nil)
		}
		if e == nil {
			s.waiting = WaitsTarget
			break
		}
		if unproven {
			t.unprovenQuota, unproven = t.unprovenQuota-1, false
		}
		why := ReasonCopies
		switch {
		case s.owned == 0 && t.isOnDrainingIndexer(s.publisher):
			why = ReasonDrain
		case s.owned == 0:
			why = ReasonNew
		case s.partial > 0:
			why = ReasonHole
		}
		steps = append(steps, t.toAssign(s, e, why))
	}
	return steps
}

func (t *tally) toAssign(s *shortage, e *entry, why Reason) Step {
	t.addOwner(e, s.publisher, "")
	s.given()
	return Step{Kind: Assign, Publisher: s.publisher, Indexer: e.ID, Why: why}
}

// replacedOwner returns a frozen owner that will get no successor, because the publisher has enough other owners. It returns nil if there
// is none.
//
// A frozen owner normally becomes a holder through a handoff. This one needs a Close step instead, for two reasons:
//   - While it is an owner, its open range counts as a replica that keeps growing, although it stores nothing new.
//   - Its tail can be compared exactly with other replicas only once it is a holder.
func (t *tally) replacedOwner(s *shortage) *placement {
	cs := t.placements[s.publisher]
	i := slices.IndexFunc(cs, func(c placement) bool {
		isFrozenOwner := c.Role == admin.RoleOwner && c.on.Frozen
		return isFrozenOwner && !c.on.Plain && c.acceptsSteps()
	})
	lacksOwners := s.missing > 0 || s.owned < s.desired
	if i < 0 || s.stale || lacksOwners {
		return nil
	}
	return &cs[i]
}

// closeSurplus appends Close steps, which make surplus owners stop ingesting. It closes owners in the zones with the most owners first.
// Among those owners, it starts with the one that is furthest behind.
func (t *tally) closeSurplus(s *shortage, steps []Step) []Step {
	if c := t.replacedOwner(s); c != nil {
		s.stepped = true
		t.stop(c)
		steps = append(steps, Step{Kind: Close, Publisher: s.publisher, Indexer: c.on.ID, Why: ReasonFrozen})
	}
	if s.surplus <= 0 {
		return steps
	}
	var owners []*placement
	for i, c := range t.placements[s.publisher] {
		if t.owns(c) {
			if !c.on.Reachable {
				return steps // the owners cannot be ranked, because this owner's reported height is out of date
			}
			owners = append(owners, &t.placements[s.publisher][i])
		}
	}
	slices.SortFunc(owners, func(a, b *placement) int { return highestFirst(*a, *b) })
	slices.Reverse(owners)
	owners = slices.DeleteFunc(owners, func(c *placement) bool { return c.on.Plain || c.on.refused[s.publisher] })
	crowd := func(c *placement) int { return t.rankOf(c.on, s.publisher, c.on).owners }
	for range min(s.surplus, len(owners)) {
		c := slices.MaxFunc(owners, func(a, b *placement) int { return cmp.Compare(crowd(a), crowd(b)) })
		if c.Height > owners[0].Height {
			// c shares a zone with another owner, but is ahead of an owner in a less crowded zone. Wait until that owner has caught up,
			// because closing c now would leave too few owners with the newest content.
			s.waiting = waitsZone
			break
		}
		owners = slices.DeleteFunc(owners, func(other *placement) bool { return other == c })
		s.stepped = true
		t.stop(c)
		steps = append(steps, Step{Kind: Close, Publisher: s.publisher, Indexer: c.on.ID, Why: ReasonSurplus})
	}
	return steps
}

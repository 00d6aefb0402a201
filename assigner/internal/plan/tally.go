package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// maxPublishers limits the number of publishers that one indexer owns, so that forged announces cannot give it an
// unbounded number of assignments.
const maxPublishers = 200_000

// tally is the planner's working model of the pool. It holds the data of a View in maps for fast access, and is updated
// to reflect the steps planned so far.
type tally struct {
	v          View
	indexers   []*entry                // sorted by ID
	placements map[peer.ID][]placement // each publisher's owners and holders, initially sorted by indexer ID
	pinned     map[peer.ID]bool
	denied     map[peer.ID]bool
	busy       map[peer.ID]bool
	wanted     map[peer.ID]bool
	prefer     map[peer.ID][]*entry
	pinnedTo   map[peer.ID][]*entry
	scale      scale
	zoned      bool             // some indexer has a zone
	moves      int              // the number of moves that View.Moves still allows
	moved      map[peer.ID]bool // the publishers for which this plan has a move
	unfilled   Unfilled
	// hasFullZone is true if some zone stores no new content for lack of space; see isInFullZone.
	hasFullZone bool
	// unprovenQuota is how many more publishers may be assigned under View.MaxStrangers. A negative value means no
	// limit.
	unprovenQuota int
	// mean is the mean load of the active publishers. It is assumed for publishers whose load is unknown.
	mean float64
	// hasForeign is true if any indexer is foreign. foreignOwners has the number of each publisher's owners that those provide.
	hasForeign    bool
	foreignOwners map[peer.ID]int
}

// entry is an Indexer with its lists converted to sets, and with its computed load.
type entry struct {
	Indexer
	presets, refused, spent map[peer.ID]bool
	domain                  holdings.Domain
	isForeign               bool // see foreign.go

	weight     float64 // relative capacity for load; about 1 for an average indexer
	load       int64   // total load of its publishers, including planned ones; see loadUnit
	publishers int
	index      float64 // see loadIndex

	multihashes uint64 // the total that the indexer reports for all of its publishers
	promised    int64  // the estimated bytes of the ranges that this plan gives the indexer
}

// placement describes one indexer's role for one publisher. The indexer is either an owner or a holder. A holder keeps content from its
// time as an owner, or ranges that it has copied.
type placement struct {
	on       *entry
	Held           // the state after the steps planned so far
	reported *Held // the state that the indexer reported; nil if this plan creates the role
}

// owns reports whether c is an active owner: its indexer ingests the publisher's new ads, and will keep doing so.
func (t *tally) owns(c placement) bool {
	return c.Role == admin.RoleOwner && c.on.isActive() && t.allowed(c.on, c.Publisher)
}

// isActive reports whether the indexer stores new content, or will again once it responds.
func (ix *Indexer) isActive() bool { return !ix.Frozen && !ix.Lost && !ix.Draining }

// acceptsSteps reports whether c's indexer can be sent a step for the publisher now.
func (c placement) acceptsSteps() bool { return c.on.Reachable && !c.on.refused[c.Publisher] }

// countsAsReplica reports whether c's content counts toward replicas. The content counts unless the indexer is lost or
// draining.
func (c placement) countsAsReplica() bool { return !c.on.Lost && !c.on.Draining }

// last returns the newest range of the chain that c's indexer stores. It reports false if there is none.
func (c placement) last() (r admin.Range, ok bool) {
	if len(c.Ranges) == 0 {
		return r, false
	}
	return c.Ranges[len(c.Ranges)-1], true
}

func setOf(ids []peer.ID) map[peer.ID]bool {
	s := make(map[peer.ID]bool, len(ids))
	for _, id := range ids {
		s[id] = true
	}
	return s
}

func newTally(v View) *tally {
	t := &tally{
		v: v, placements: make(map[peer.ID][]placement, len(v.Wanted)),
		pinned: setOf(v.Bound), denied: setOf(v.Denied), busy: setOf(v.Busy), wanted: setOf(v.Wanted),
		prefer: make(map[peer.ID][]*entry), pinnedTo: make(map[peer.ID][]*entry),
		moves: v.Moves, moved: make(map[peer.ID]bool),
	}
	for _, ix := range v.Indexers {
		t.indexers = append(t.indexers, &entry{Indexer: ix, presets: setOf(ix.Presets), refused: setOf(ix.Refused), spent: setOf(ix.Spent)})
	}
	slices.SortFunc(t.indexers, func(a, b *entry) int { return cmp.Compare(a.ID, b.ID) })
	usualCopies := min(max(v.Replication, 1), len(v.Indexers))
	for _, e := range t.indexers {
		e.domain = holdings.DomainOf(e.ID, e.Zone)
		t.zoned = t.zoned || e.Zone != ""
		for i, h := range e.Held {
			e.multihashes += h.multihashes
			// A frozen indexer still reports its backfill, but makes no progress with it, so the planner must not wait for that backfill.
			h.Filling = h.Filling && !e.Frozen
			copies := t.placements[h.Publisher]
			if copies == nil {
				copies = make([]placement, 0, usualCopies)
			}
			t.placements[h.Publisher] = append(copies, placement{e, h, &e.Held[i]})
		}
		for _, p := range e.Expected {
			t.busy[p] = true
		}
		for _, p := range e.Preferred {
			t.prefer[p] = append(t.prefer[p], e)
		}
		for _, p := range e.Presets {
			t.pinnedTo[p] = append(t.pinnedTo[p], e)
		}
	}
	t.hasFullZone = slices.ContainsFunc(t.indexers, t.isInFullZone)
	t.markForeign()
	t.setUnprovenQuota()
	t.weigh()
	return t
}

// desiredReplicas returns the desired number of owners and replicas of p.
func (t *tally) desiredReplicas(p peer.ID) int {
	if n, ok := t.v.Copies[p]; ok && n > 0 {
		return n
	}
	return t.v.Replication
}

// isExempt reports whether the plan must have no steps for publisher p.
func (t *tally) isExempt(p peer.ID) bool { return t.busy[p] || t.denied[p] }

// allowed reports whether the pins allow indexer e to own publisher p: either p is not pinned, or it is pinned to e.
func (t *tally) allowed(e *entry, p peer.ID) bool {
	return !t.pinned[p] || e.presets[p]
}

// isCandidate reports whether e can be given another publisher.
func (e *entry) isCandidate() bool {
	return e.acceptsPublishers() && e.publishers < maxPublishers
}

// acceptsPublishers reports whether the indexer's state allows it to accept publishers.
func (ix *Indexer) acceptsPublishers() bool {
	return ix.Reachable && ix.isActive() && !ix.NoNew
}

// canAccept reports whether indexer e can become an owner of publisher p. It cannot if it is one already. An indexer
// without the roles API is an owner of every publisher that it has.
func (t *tally) canAccept(e *entry, p peer.ID) bool {
	if !e.isCandidate() || e.refused[p] || !t.allowed(e, p) || e.OwnOnly && !t.v.Own[p] {
		return false
	}
	isOwner := func(c placement) bool { return c.on == e && (c.Role == admin.RoleOwner || e.Plain) }
	return !slices.ContainsFunc(t.placements[p], isOwner)
}

// choose returns the best new owner for p, or nil if no indexer can accept it. previous is the source of the handoff, or nil.
func (t *tally) choose(p peer.ID, previous *entry) *entry {
	candidates := t.indexers
	if t.pinned[p] {
		candidates = t.pinnedTo[p]
	}
	preferred := t.among(t.prefer[p], p, previous)
	if preferred == nil || preferred.Standby {
		return t.among(candidates, p, previous)
	}
	if crowd := t.rankOf(preferred, p, previous).owners; crowd > 0 {
		if best := t.among(candidates, p, previous); t.rankOf(best, p, previous).owners < crowd {
			return best
		}
	}
	return preferred
}

// among is like choose, but considers only the given indexers, and ignores Indexer.Preferred.
func (t *tally) among(es []*entry, p peer.ID, previous *entry) *entry {
	var best *entry
	var bestRank zoneRank
	for _, e := range es {
		rank := t.rankOf(e, p, previous)
		better := best == nil || e.betterThan(best)
		if best != nil && e.Standby == best.Standby && rank != bestRank {
			better = rank.less(bestRank)
		}
		if better && t.canAccept(e, p) {
			best, bestRank = e, rank
		}
	}
	return best
}

// addOwner records indexer e as an owner of publisher p. In a handoff, previousOwner stops ingesting the chain, and e
// continues from that point. In an assignment, previousOwner is empty.
func (t *tally) addOwner(e *entry, p, previousOwner peer.ID) {
	end := ""
	cs := t.placements[p]
	for i := range cs {
		switch c := &cs[i]; {
		case previousOwner == "" || c.on.ID != previousOwner:
		case c.on.Plain:
			// The previous owner has no roles API and cannot be told to stop, so its role in the model does not change.
			end = placeholderEnd(previousOwner)
		default:
			end = t.stop(c)
		}
	}
	h := Held{Publisher: p, Role: admin.RoleOwner, Continued: previousOwner, Ranges: []admin.Range{{From: end}}}
	if i := slices.IndexFunc(cs, func(c placement) bool { return c.on == e }); i >= 0 {
		c := &cs[i]
		h.Height, h.Filling, h.Load, h.Weight = c.Height, c.Filling, c.Load, c.Weight
		h.spans, h.filled = c.spans, c.filled
		h.Ranges = append(slices.Clone(c.Ranges), admin.Range{From: end})
		if last, ok := c.last(); ok && previousOwner == "" {
			// The indexer had this publisher before, and resumes where it stopped.
			h.Ranges[len(h.Ranges)-1].From, h.Continued = last.To, c.Continued
		}
		c.Held = h
	} else {
		t.placements[p] = append(cs, placement{e, h, nil})
	}
	t.addLoad(e, t.loadOf(p), 1)
}

// stop records that the indexer in c stops ingesting the chain, and returns the ad at which it stops. If the indexer is
// still ingesting, the planner cannot know that ad, so stop returns a unique placeholder.
func (t *tally) stop(c *placement) (end string) {
	if c.Role == admin.RoleOwner {
		t.addLoad(c.on, -t.loadOf(c.Publisher), -1)
	}
	c.Role = admin.RoleHolder
	last, ok := c.last()
	if !ok {
		return ""
	}
	if last.To == "" {
		last.To = placeholderEnd(c.on.ID)
		c.Ranges = slices.Clone(c.Ranges)
		c.Ranges[len(c.Ranges)-1] = last
	}
	return last.To
}

// placeholderEnd returns a placeholder for the ad at which the indexer will stop.
func placeholderEnd(indexer peer.ID) string { return "where " + indexer.String() + " stops" }

// betterThan reports whether indexer e is a better choice for a new owner than indexer o.
func (e *entry) betterThan(o *entry) bool {
	switch {
	case e.Standby != o.Standby:
		return o.Standby
	case e.index != o.index:
		return e.index < o.index
	case e.publishers != o.publishers:
		return e.publishers < o.publishers
	}
	return e.ID < o.ID
}

package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// maxPublishers limits the number of publishers that one indexer owns, so that forged announces cannot give it an
// unbounded number of assignments.
const maxPublishers = 200_000

// tally is the planner's working model of the pool. It holds the data of a View in maps for fast access. Its loads
// include the steps planned so far.
type tally struct {
	v        View
	indexers []*entry // sorted by ID
	byID     map[peer.ID]*entry
	keepers  map[peer.ID][]keeper // each publisher's owners and holders, sorted by indexer ID
	pinned   map[peer.ID]bool
	denied   map[peer.ID]bool
	busy     map[peer.ID]bool
	wanted   map[peer.ID]bool
	prefer   map[peer.ID][]*entry
	pinnedTo map[peer.ID][]*entry
	scale    scale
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
	isForeign               bool              // see foreign.go
	member                  *placement.Member // set by tally.pool, unless the indexer is lost or foreign

	weight     float64 // relative capacity for load; about 1 for an average indexer
	load       int64   // total load of its publishers, including planned ones; see loadUnit
	publishers int
	index      float64 // see loadIndex
}

// keeper is an indexer together with its role for one publisher.
type keeper struct {
	on *entry
	*Held
}

// owns reports whether c is an active owner: its indexer ingests the publisher's new ads, and will keep doing so.
func (t *tally) owns(c keeper) bool {
	return c.IsOwner && c.on.isActive() && t.allowed(c.on, c.Publisher)
}

// isActive reports whether the indexer stores new content, or will again once it responds.
func (ix *Indexer) isActive() bool { return !ix.Frozen && !ix.Lost && !ix.Draining }

// acceptsSteps reports whether c's indexer can be sent a step for the publisher now.
func (c keeper) acceptsSteps() bool { return c.on.Reachable && !c.on.refused[c.Publisher] }

// countsAsReplica reports whether c's content counts toward replicas. The content counts unless the indexer is lost or
// draining.
func (c keeper) countsAsReplica() bool { return !c.on.Lost && !c.on.Draining }

func setOf(ids []peer.ID) map[peer.ID]bool {
	s := make(map[peer.ID]bool, len(ids))
	for _, id := range ids {
		s[id] = true
	}
	return s
}

func newTally(v View) *tally {
	t := &tally{
		v: v, keepers: make(map[peer.ID][]keeper, len(v.Wanted)),
		pinned: setOf(v.Bound), denied: setOf(v.Denied), busy: setOf(v.Busy), wanted: setOf(v.Wanted),
		byID: make(map[peer.ID]*entry), prefer: make(map[peer.ID][]*entry), pinnedTo: make(map[peer.ID][]*entry),
	}
	for _, ix := range v.Indexers {
		t.indexers = append(t.indexers, &entry{Indexer: ix, presets: setOf(ix.Presets), refused: setOf(ix.Refused), spent: setOf(ix.Spent)})
	}
	slices.SortFunc(t.indexers, func(a, b *entry) int { return cmp.Compare(a.ID, b.ID) })
	usualCopies := min(max(v.Replication, 1), len(v.Indexers))
	for _, e := range t.indexers {
		t.byID[e.ID] = e
		for i := range e.Held {
			h := &e.Held[i]
			copies := t.keepers[h.Publisher]
			if copies == nil {
				copies = make([]keeper, 0, usualCopies)
			}
			t.keepers[h.Publisher] = append(copies, keeper{e, h})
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
	isOwner := func(c keeper) bool { return c.on == e && (c.IsOwner || e.Plain) }
	return !slices.ContainsFunc(t.keepers[p], isOwner)
}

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

// indexer returns the indexer with the given ID, or nil.
func (t *tally) indexer(id peer.ID) *entry { return t.byID[id] }

// noRole is the role of an indexer that has nothing of a publisher. It must not be modified.
var noRole = new(Held)

// heldBy returns an indexer's role for a publisher, or noRole.
func (t *tally) heldBy(e *entry, p peer.ID) *Held {
	for _, c := range t.keepers[p] {
		if c.on == e {
			return c.Held
		}
	}
	return noRole
}

func (t *tally) count(p peer.ID, match func(keeper) bool) (n int) {
	for _, c := range t.keepers[p] {
		if match(c) {
			n++
		}
	}
	return n
}

// isOnDrainingIndexer reports whether a draining indexer owns publisher p or keeps older content of it.
func (t *tally) isOnDrainingIndexer(p peer.ID) bool {
	return slices.ContainsFunc(t.keepers[p], func(c keeper) bool { return c.on.Draining && !c.on.Lost })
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
	for _, cs := range t.keepers {
		if !slices.ContainsFunc(cs, func(c keeper) bool { return c.on.Plain || !c.Unproven }) {
			t.unprovenQuota = max(t.unprovenQuota-1, 0)
		}
	}
}

// isStale reports whether some indexer has publisher p, but p has never served an advertisement and has no stored announce.
func (t *tally) isStale(p peer.ID) bool {
	cs := t.keepers[p]
	return len(cs) > 0 && !t.wanted[p] && !slices.ContainsFunc(cs, func(c keeper) bool { return !c.Stale })
}

// falseFirst compares two booleans like cmp.Compare.
func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

package plan

// This file plans for the foreign members of a pool: storetheindex daemons, and indexers without the pool's index secret.
// They cannot copy, so package placement never sees them, and each reads its chains itself, as under storetheindex's assigner:
//
//  1. A foreign owner counts as one of a publisher's owners, but never displaces a member that copies.
//  2. It continues from the checkpoint of a frozen owner, if there is one. That owner stays, and keeps applying removals.
//  3. A member that must give a publisher up is released once enough others have read the whole chain again.

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// ChainProgress is how far an indexer has read a publisher's chain. It is the only evidence of what a foreign member has.
type ChainProgress struct {
	Continued peer.ID // the owner from whose checkpoint the indexer has started, if any
	Mark      string  // the checkpoint: the newest ad such that it and all older ads are processed
	Height    uint64  // the number of ads up to and including Mark
	Pending   int     // the number of ads that the indexer knows of but has not applied
	IsEmpty   bool    // the indexer is known to have neither ads nor content
	IsCurrent bool    // the indexer knows at least one ad, and has applied every known ad
	IsStalled bool    // it cannot reach the publisher
}

// markForeign sets entry.isForeign. The pool's index secret is the one that most members have.
func (t *tally) markForeign() {
	members, common := make(map[string]int), ""
	for _, e := range t.indexers {
		if e.SecretID == "" {
			continue
		}
		if members[e.SecretID]++; members[e.SecretID] > members[common] {
			common = e.SecretID
		}
	}
	for _, e := range t.indexers {
		e.isForeign = e.Plain || e.HasNoSecret || e.SecretID != "" && e.SecretID != common
		t.hasForeign = t.hasForeign || e.isForeign
	}
}

// planForeign returns the steps that concern foreign members, and the publishers that package placement is to plan. It sets
// tally.foreignOwners.
func (t *tally) planForeign(publishers []peer.ID) (steps []Step, copied []peer.ID) {
	if !t.hasForeign {
		return nil, publishers
	}
	t.foreignOwners = make(map[peer.ID]int)
	var undo []func()
	for _, p := range publishers {
		wanted := t.wantedOwners(p)
		others := t.count(p, func(c keeper) bool { return !c.on.isForeign && t.owns(c) })
		foreign := t.count(p, func(c keeper) bool { return c.on.isForeign && t.owns(c) && t.hasPredecessors(c) })
		var chosen []*entry
		for others+foreign < wanted && (t.v.Unread == 0 || t.mustReplaceOwner(p)) {
			e := t.chooseOwner(p, chosen)
			if e == nil || e.Plain && t.v.Unread > 0 { // storetheindex would stay an owner if it turned out to be surplus
				break
			}
			chosen = append(chosen, e)
			t.Assign(e.ID, p)
			if e.isForeign {
				foreign++
				steps = t.giveToForeign(p, e, steps)
			} else {
				others++
				undo = append(undo, func() { t.addLoad(e, -t.loadOf(p), -1) }) // package placement makes the actual choice
			}
		}
		t.foreignOwners[p] = min(foreign, max(wanted-others, 0))
		if t.foreignOwners[p] < wanted || t.count(p, func(c keeper) bool { return !c.on.isForeign }) > 0 {
			copied = append(copied, p)
		}
		if len(chosen) == 0 && t.v.Unread == 0 {
			steps = append(steps, t.releaseReplaced(p)...)
		}
	}
	for _, f := range undo {
		f()
	}
	return steps, copied
}

// chooseOwner returns the best further owner of a publisher, or nil. It prefers a member that can copy the publisher's content.
func (t *tally) chooseOwner(p peer.ID, chosen []*entry) (best *entry) {
	canBeCopied := t.count(p, func(c keeper) bool { return !c.on.isForeign && !c.on.Lost }) > 0
	for _, e := range t.indexers {
		if !t.canAccept(e, p) || slices.Contains(chosen, e) {
			continue
		}
		if best == nil || cmp.Or(falseFirst(canBeCopied && e.isForeign, canBeCopied && best.isForeign), t.Compare(p, e.ID, best.ID)) < 0 {
			best = e
		}
	}
	return best
}

// giveToForeign appends the step that makes a foreign member an owner. It appends none while the owner that it should continue is down.
func (t *tally) giveToForeign(p peer.ID, e *entry, steps []Step) []Step {
	waits := false
	for _, c := range t.keepers[p] {
		isSource := c.IsOwner && c.on.Frozen && t.keeps(c) && t.hasPredecessors(c) && !c.on.spent[p]
		isContinued := t.count(p, func(next keeper) bool { return next.Chain.Continued == c.on.ID && t.keeps(next) }) > 0 ||
			slices.ContainsFunc(steps, func(s Step) bool { return s.Publisher == p && s.From == c.on.ID })
		if !isSource || isContinued {
			continue
		}
		if c.on.Reachable {
			return append(steps, Step{Kind: Handoff, Publisher: p, Indexer: e.ID, From: c.on.ID, Why: ReasonFrozen})
		}
		waits = true
	}
	if waits {
		return steps
	}
	return append(steps, Step{Kind: Assign, Publisher: p, Indexer: e.ID, Why: t.reasonToOwn(p)})
}

// keeps reports whether a member is expected to keep what it has of a publisher.
func (t *tally) keeps(c keeper) bool { return c.countsAsReplica() && t.allowed(c.on, c.Publisher) }

// hasPredecessors reports whether the pool keeps the older parts of the chain that an owner has continued, if any.
func (t *tally) hasPredecessors(c keeper) bool {
	all := t.keepers[c.Publisher]
	for range all { // the limit ends a cycle
		if c.Chain.Continued == "" {
			return true
		}
		i := slices.IndexFunc(all, func(previous keeper) bool { return previous.on.ID == c.Chain.Continued })
		if i < 0 || !t.keeps(all[i]) {
			return false
		}
		c = all[i]
	}
	return false
}

// releaseReplaced returns a step that releases one member that does not have to keep a publisher, if others have read its content again.
func (t *tally) releaseReplaced(p peer.ID) []Step {
	for _, c := range t.keepers[p] {
		why := ReasonSurplus
		switch {
		case !c.acceptsSteps() || c.on.Lost:
			continue
		case c.on.Draining:
			why = ReasonDrain
		case !t.allowed(c.on, p):
			why = ReasonPinned
		case !c.on.isForeign || c.on.Plain: // storetheindex would keep the content, and miss its removals
			continue
		}
		if t.countReplacements(c) >= t.wantedOwners(p) {
			return []Step{{Kind: Release, Publisher: p, Indexer: c.on.ID, Why: why}}
		}
	}
	return nil
}

// countReplacements returns the number of replicas that have read the whole chain independently of a member, and have its content.
func (t *tally) countReplacements(old keeper) (n int) {
	var copying []segment.Report
	hasReader := false
	for _, c := range t.keepers[old.Publisher] {
		switch {
		case c.on == old.on || !t.keeps(c) || !c.on.Reachable || c.on.Damaged:
		case c.on.isForeign:
			if t.hasReadAsFar(c, old) && (old.on.Plain || !c.on.Plain && c.Log.Bytes() >= old.Log.Bytes()) {
				n++
			}
		case old.on.isForeign:
			copying = append(copying, c.Log)
			hasReader = hasReader || t.hasReadAsFar(c, old)
		}
	}
	if hasReader && distinctBytes(copying) >= old.Log.Bytes() {
		n += placement.Redundancy(copying, nil, len(copying))
	}
	return n
}

// hasReadAsFar reports whether an owner has applied a chain from its start up to another member's checkpoint. The caller also compares
// their sizes, because the publisher may no longer serve everything that the other member has.
func (t *tally) hasReadAsFar(c, old keeper) bool {
	switch {
	case old.Chain.IsEmpty:
		return t.owns(c)
	case !t.owns(c) || !c.Chain.IsCurrent || c.Chain.Continued != "" || old.Log.IsUnnamed:
		return false
	case c.Chain.Mark == old.Chain.Mark:
		return true
	case old.on.Plain: // it reports no height
		return !c.on.Plain && !c.Chain.IsStalled && (old.on.Frozen || old.Chain.Pending > 0)
	}
	return c.Chain.Height >= old.Chain.Height && old.HasLog
}

// distinctBytes returns the size of one replica of the items that some members have.
func distinctBytes(reports []segment.Report) (bytes uint64) {
	largest := make(map[segment.ID]uint64)
	for _, r := range reports {
		for id, holding := range r.Segments {
			largest[id] = max(largest[id], holding.Bytes)
		}
	}
	for _, size := range largest {
		bytes += size
	}
	return bytes
}

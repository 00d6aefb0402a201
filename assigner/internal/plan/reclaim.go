package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// This file removes empty ranges: those whose content has all been removed. Every handoff adds a range, so a chain would otherwise
// collect ever more of them. The goal is a number of ranges proportional to the number of ranges that have content; see roleops.Reclaim.
//
// There are two kinds of changes: an indexer drops an empty range, or extends an empty range over older empty ones, which can then be
// dropped. The planner tries each change on a copy of the placements, and requests the change only if the publisher would keep its
// replicas.

const (
	// minOldRanges is the number of old ranges (see oldRanges) that a publisher must have before its indexers count the entries in them.
	// Counting costs a scan of the records, which is not worthwhile for fewer ranges.
	minOldRanges = 6
	// maxAttempts limits the combinations of extensions that are tried for one publisher in a round.
	maxAttempts = 1024
	// maxPartial limits the extensions that are tried for a series of adjoining empty ranges. An extension over the whole series is
	// always tried. A partial one, which stops before the oldest range of the series, is tried only if it covers at most maxPartial
	// ranges.
	maxPartial = 4
)

// OldRanges returns the ranges whose entries each indexer should count for [Reclaim].
func OldRanges(v View) map[peer.ID][]roleops.Part {
	t := newTally(v)
	parts := make(map[peer.ID][]roleops.Part)
	for _, p := range t.reclaimable() {
		for _, c := range t.placements[p] {
			for _, r := range c.oldRanges() {
				parts[c.on.ID] = append(parts[c.on.ID], oldPart(p, r))
			}
		}
	}
	return parts
}

// Reclaim returns the requests for each indexer that reduce the number of empty ranges. counts has the answers to [OldRanges].
func Reclaim(v View, counts Counts) map[peer.ID][]roleops.Reclaim {
	t := newTally(v)
	requests := make(map[peer.ID][]roleops.Reclaim)
	for _, p := range t.reclaimable() {
		r := reclaimer{t: t, publisher: p, reported: t.placements[p], counts: counts}
		changes := r.drops()
		if len(changes) == 0 {
			changes = r.extensions()
		}
		for _, c := range changes {
			requests[c.on.ID] = append(requests[c.on.ID], c.Reclaim)
		}
	}
	return requests
}

// reclaimable returns the publishers that have many old ranges, and need no other step.
func (t *tally) reclaimable() (publishers []peer.ID) {
	for _, p := range slices.Sorted(maps.Keys(t.placements)) {
		cs, old, borrows := t.placements[p], 0, false
		for _, c := range cs {
			old += len(c.oldRanges())
			borrows = borrows || len(c.borrowed) > 0
		}
		mayChange := borrows || t.v.Unread > 0 || t.busy[p]
		if old < minOldRanges || mayChange {
			continue
		}
		if !isFilling(cs) && t.mayRelocate(p) {
			publishers = append(publishers, p)
		}
	}
	return publishers
}

// oldRanges returns the closed ranges that may be reclaimed: the indexer's spans, and its ranges from before it last took the publisher
// over. It omits the ranges that result from a fork.
func (c placement) oldRanges() []admin.Range {
	return slices.DeleteFunc(slices.Concat(c.Ranges[:lastRunStart(c.Ranges)], c.spans), c.isFromFork)
}

func oldPart(p peer.ID, r admin.Range) roleops.Part {
	return roleops.Part{Publisher: p, From: r.From, To: r.To, Reclaimable: true}
}

// change is a request for one indexer.
type change struct {
	on *entry
	roleops.Reclaim
}

// reclaimer chooses the changes for one publisher.
type reclaimer struct {
	t         *tally
	publisher peer.ID
	reported  []placement
	counts    Counts
}

// emptyRanges returns one change for each old range of the placements that has no content. Each change drops its range.
func (r reclaimer) emptyRanges(cs []placement) (drops []change) {
	for _, c := range cs {
		for _, old := range c.oldRanges() {
			if entries, counted := r.counts[c.on.ID][oldPart(r.publisher, old)]; counted && entries == 0 {
				drops = append(drops, change{c.on, roleops.Reclaim{Publisher: r.publisher, From: old.From, To: old.To}})
			}
		}
	}
	return drops
}

// drops returns the changes that drop the empty ranges which no replica needs.
func (r reclaimer) drops() (changes []change) {
	cs := r.reported
	for _, drop := range r.emptyRanges(cs) {
		if next := applied(cs, drop); r.keepsReplicas(next) {
			cs, changes = next, append(changes, drop)
		}
	}
	return changes
}

// extensions returns changes that extend empty ranges, so that a later round can drop older empty ranges. Combinations with fewer changes
// are tried first.
//
// One extension is not always enough. Suppose that one replica has an older range on indexer A and a newer one on B, and the other
// replica has them on B and A. If only A extended its newer range, A would have the older advertisements of both replicas, where they
// count only once. A and B must therefore extend their ranges together.
func (r reclaimer) extensions() []change {
	type attempt struct {
		changes []change
		result  []placement // the placements after the changes, without the ranges that the extensions include
	}
	attempts := 0
	for queue := []attempt{{result: r.reported}}; len(queue) > 0; queue = queue[1:] {
		before := queue[0]
		for _, e := range r.possibleExtensions(before.result) {
			if len(before.changes) > 0 && !e.complements(before.changes) {
				continue
			}
			result := applied(before.result, append(slices.Clip(e.covered), e.change)...)
			next := attempt{append(slices.Clip(before.changes), e.change), result}
			if r.keepsReplicas(next.result) {
				return next.changes
			}
			attempts++
			if attempts == maxAttempts {
				return nil
			}
			if len(next.changes) < r.t.desiredReplicas(r.publisher) {
				queue = append(queue, next)
			}
		}
	}
	return nil
}

// extension is a change that extends an empty range over older ones. The field covered has one change for each of those older ranges,
// which drops that range.
type extension struct {
	change
	covered []change
}

// complements reports whether e is worth combining with the earlier changes, as in the example at reclaimer.extensions. That requires
// both of these conditions:
//   - e extends a range on an indexer that the earlier changes leave alone.
//   - One of the older ranges that e covers is on an indexer that the earlier changes do affect.
func (e extension) complements(earlier []change) bool {
	isChanged := func(c change) bool {
		return slices.ContainsFunc(earlier, func(other change) bool { return other.on == c.on })
	}
	return !isChanged(e.change) && slices.ContainsFunc(e.covered, isChanged)
}

// possibleExtensions returns the extensions of empty ranges over adjoining older ones, the longest first.
func (r reclaimer) possibleExtensions(cs []placement) (all []extension) {
	empty := r.emptyRanges(cs)
	endingAt := make(map[string]change)
	for _, drop := range empty {
		endingAt[drop.To] = drop
	}
	for _, newest := range empty {
		e := extension{change: newest}
		e.Extend, e.NewFrom = true, newest.From
		older, found := endingAt[e.NewFrom]
		// The last two conditions stop the loop if the ranges form a cycle, which happens only if a report is wrong.
		for found && older != newest && !slices.Contains(e.covered, older) {
			e.NewFrom, e.covered = older.From, append(slices.Clip(e.covered), older)
			older, found = endingAt[e.NewFrom]
			if !found || len(e.covered) <= maxPartial {
				all = append(all, e)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b extension) int { return cmp.Compare(len(b.covered), len(a.covered)) })
	return all
}

// applied returns a copy of the placements after some changes.
func applied(cs []placement, changes ...change) []placement {
	cs = slices.Clone(cs)
	for _, ch := range changes {
		c := &cs[slices.IndexFunc(cs, func(c placement) bool { return c.on == ch.on })]
		old := admin.Range{From: ch.From, To: ch.To}
		ranges := &c.Ranges
		if slices.Contains(c.spans, old) {
			ranges = &c.spans
		}
		var replacement []admin.Range
		if ch.Extend {
			replacement = []admin.Range{{From: ch.NewFrom, To: ch.To}}
		}
		i := slices.Index(*ranges, old)
		*ranges = slices.Concat((*ranges)[:i], replacement, (*ranges)[i+1:])
	}
	for i, c := range cs {
		isChanged := slices.ContainsFunc(changes, func(ch change) bool { return ch.on == c.on })
		cs[i].layout = c.remainingLayout(cs, isChanged)
	}
	return cs
}

// remainingLayout returns the layout that c's indexer would report if the publisher's placements were cs. Once a range is dropped,
// reports no longer show where its first and last advertisement are in the order of the chain, so the result omits that evidence.
// isChanged is true if the indexer's own ranges have changed.
func (c placement) remainingLayout(cs []placement, isChanged bool) *admin.Layout {
	if c.layout == nil {
		return nil
	}
	remaining := &admin.Layout{Forked: c.layout.Forked, Abandoned: c.layout.Abandoned}
	if len(c.oldRanges()) > 0 {
		remaining.Order = slices.DeleteFunc(slices.Clone(c.layout.Order), func(ad string) bool { return !c.hasEnd(ad) })
	}
	if !isChanged {
		isEnd := func(ad string) bool {
			return slices.ContainsFunc(cs, func(other placement) bool { return other.hasEnd(ad) })
		}
		remaining.Runs = slices.DeleteFunc(slices.Clone(c.layout.Runs), func(r admin.Range) bool { return !isEnd(r.From) || !isEnd(r.To) })
	}
	return remaining
}

// hasEnd reports whether one of the indexer's ranges or spans starts or ends at an advertisement.
func (h Held) hasEnd(ad string) bool {
	endsThere := func(r admin.Range) bool { return r.From == ad || r.To == ad }
	return slices.ContainsFunc(h.Ranges, endsThere) || slices.ContainsFunc(h.spans, endsThere)
}

// keepsReplicas reports whether the changed placements cs are as good as the reported ones. With cs, the publisher must have all of its
// replicas, and they must be spread over the zones equally well. Each completed handoff must also still be recognizable, because the
// planner would otherwise repeat it.
func (r reclaimer) keepsReplicas(cs []placement) bool {
	t, p := r.t, r.publisher
	spreadBefore := r.spread()
	t.placements[p] = cs
	defer func() { t.placements[p] = r.reported }()
	if t.lacksReplicas(p, t.desiredReplicas(p)) {
		return false
	}
	for i, replicas := range r.spread() {
		if replicas < spreadBefore[i] {
			return false
		}
	}
	continued := withSuccessor(cs)
	for e, wasContinued := range withSuccessor(r.reported) {
		if wasContinued && !continued[e] {
			return false
		}
	}
	return true
}

// spread returns, for each combination of failed zones that the planner considers, the number of replicas that remain.
func (r reclaimer) spread() (replicas []int) {
	t, p, first := r.t, r.publisher, r.reported[0]
	if !t.usesZones(p) {
		return nil
	}
	domains, tolerated := append(t.otherDomains(first), first.on.domain), t.ownerDomains(p)-1
	for n := 1; n <= min(tolerated, maxFailedDomains); n++ {
		for failed := range combinations(domains, n) {
			replicas = append(replicas, t.replicasOutside(failed, p, nil, tolerated+1-n))
		}
	}
	return replicas
}

package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// This file finds the indexers on which only some of a publisher's content is redundant. Surplus cannot release the publisher from such
// an indexer, because a replica depends on the rest of the content, so relocate.go frees the duplicates instead. There are three kinds of
// duplicates:
//
//   - A range that no replica needs.
//   - Content outside all ranges, such as a tail that the next owner has stored again, or the rest of an unfinished copy.
//   - Content that a store has twice within one range, after a merge.
//
// Reports show only the first kind, and no sizes, so the planner finds duplicates by subtraction. Each indexer counts all of its entries
// of the publisher, and the entries in each range that a replica depends on. Whatever an indexer stores beyond the size of its needed
// ranges must be a duplicate of one of the three kinds.
//
// An indexer's own count for a range includes any duplicates of the third kind, so the size of a range is taken to be the lowest count
// that any indexer reports for it. For example, indexer A has 150 entries, and 120 of them are in its only needed range. Indexer B counts
// 100 entries in the same range. A then has 150 - 100 = 50 duplicates.

// maxCopiedPerFreed limits the cost of a cleanup. To free the duplicates on an indexer, the pool must first copy the needed entries
// elsewhere. It does so only if that copies fewer than maxCopiedPerFreed entries for each duplicate. The duplicates that remain are
// therefore at most an eighth of the content that the replicas need.
const maxCopiedPerFreed = 8

// Counts holds the numbers of entries that indexers have counted. The outer key is the indexer, and the inner key is the part of a chain
// that it was asked to count. An indexer has a count only for the parts that it stores completely.
type Counts map[peer.ID]map[roleops.Part]int64

// Survey describes which content the pool needs on each indexer.
type Survey struct {
	// Parts lists what each indexer should count.
	Parts map[peer.ID][]roleops.Part

	shares []share
}

// share is one indexer's content of one publisher. An owner's share ends at its checkpoint.
type share struct {
	on  *entry
	all roleops.Part
	// These fields describe the content on this indexer that replicas depend on. That content differs before and after a cleanup has
	// deleted the surplus replicas (see Surplus):
	//   - share.needed lists the ranges that replicas depend on after that deletion. All other content counts as duplicates.
	//   - share.moved lists the ranges that replicas depend on before that deletion. A relocation copies only these ranges to other
	//     indexers. It runs while the surplus replicas still exist, so it need not copy what one of them already has.
	//   - share.essential is the indexer's role, reduced to the ranges in share.moved.
	needed, moved []roleops.Part
	essential     Held
}

// NewSurvey examines the publishers that have all their owners and replicas, and no step in progress.
func NewSurvey(v View) Survey {
	t, withSurplus := newTally(v), newTally(v)
	surplus := make(map[peer.ID][]peer.ID)
	for _, s := range Surplus(v) {
		surplus[s.Publisher] = append(surplus[s.Publisher], s.Indexer)
		t.placements[s.Publisher] = slices.DeleteFunc(t.placements[s.Publisher], func(c placement) bool { return c.on.ID == s.Indexer })
	}
	s := Survey{Parts: make(map[peer.ID][]roleops.Part)}
	for _, p := range slices.Sorted(maps.Keys(t.placements)) {
		if t.busy[p] || isFilling(t.placements[p]) || !t.mayRelocate(p) {
			continue
		}
		t.dropUnneededRanges(p, nil)
		withSurplus.dropUnneededRanges(p, surplus[p])
		var ranges []roleops.Part
		for _, c := range t.placements[p] {
			if c.part().HasPartsWithoutRange() || c.Role == admin.RoleOwner && c.Mark == "" {
				// Ranges do not describe all of this indexer's content, so its duplicates cannot be computed from the sizes of its
				// ranges.
				continue
			}
			own := shareOf(c)
			for _, same := range withSurplus.placements[p] {
				if same.on.ID == c.on.ID {
					own.moved, own.essential = shareOf(same).needed, same.Held
				}
			}
			s.shares = append(s.shares, own)
			s.Parts[c.on.ID] = append(s.Parts[c.on.ID], own.all)
			for _, r := range slices.Concat(own.needed, own.moved) {
				if !slices.Contains(ranges, r) {
					ranges = append(ranges, r)
				}
			}
		}
		for _, c := range t.placements[p] {
			s.Parts[c.on.ID] = append(s.Parts[c.on.ID], ranges...)
		}
	}
	return s
}

// dropUnneededRanges removes closed ranges from the placements of publisher p, as long as p keeps enough replicas in enough zones. It does
// not change the placements of the exempt indexers.
func (t *tally) dropUnneededRanges(p peer.ID, exempt []peer.ID) {
	cs := t.placements[p]
	slices.SortFunc(cs, func(a, b placement) int { return cleanupOrder(a.on, b.on) })
	domains := append(t.otherDomains(cs[0]), cs[0].on.domain)
	suffices := func() bool {
		return !t.lacksReplicas(p, t.desiredReplicas(p)) && (!t.usesZones(p) || t.survivesLoss(p, domains, t.ownerDomains(p)-1))
	}
	for i := range cs {
		if slices.Contains(exempt, cs[i].on.ID) {
			continue
		}
		for _, ranges := range []*[]admin.Range{&cs[i].spans, &cs[i].Ranges} {
			for n, r := range slices.Backward(*ranges) {
				if cs[i].isFromFork(r) {
					continue
				}
				before := *ranges
				*ranges = slices.Concat(before[:n], before[n+1:])
				if r.To == "" || !suffices() {
					*ranges = before
				}
			}
		}
	}
}

func shareOf(c placement) share {
	s := share{on: c.on, all: roleops.Part{Publisher: c.Publisher, All: true}}
	if c.Role == admin.RoleOwner {
		s.all.To = c.Mark
	}
	for _, r := range slices.Concat(c.Ranges, c.spans) {
		part := roleops.Part{Publisher: c.Publisher, From: r.From, To: cmp.Or(r.To, c.Mark)}
		switch last := len(s.needed) - 1; {
		case part.From == part.To, c.part().IsRewind(r):
		case last >= 0 && s.needed[last].To == part.From && !slices.Contains(c.spans, r) && !c.OffChain:
			// Join adjoining ranges. If they were counted separately, a context ID with entries in both would be counted twice.
			s.needed[last].To = part.To
		default:
			s.needed = append(s.needed, part)
		}
	}
	return s
}

// Relocations returns the relocations that free enough duplicates, at most one for each indexer, in the order in which they should run.
func (s Survey) Relocations(counts Counts) (all []Relocation) {
	byIndexer := make(map[*entry]Relocation)
	for _, own := range s.shares {
		needed, known := counts.size(own.needed)
		duplicates := counts[own.on.ID][own.all] - needed
		if !known || duplicates*maxCopiedPerFreed <= needed {
			continue
		}
		r := byIndexer[own.on]
		r.Indexer = own.on.ID
		r.Publishers = append(r.Publishers, own.all.Publisher)
		moved, known := counts.size(own.moved)
		if !known {
			moved = needed
		}
		r.essential = append(r.essential, own.essential)
		r.Needed += moved
		r.Duplicates += duplicates + needed - moved
		byIndexer[own.on] = r
	}
	for _, e := range slices.SortedFunc(maps.Keys(byIndexer), cleanupOrder) {
		r := byIndexer[e]
		r.entries = counts.entriesOn(e)
		all = append(all, r)
	}
	return all
}

// entriesOn returns the number of entries on an indexer. For a publisher whose entries the indexer has not counted, it uses the reported
// number of multihashes, which includes removed entries.
func (c Counts) entriesOn(e *entry) int64 {
	byPublisher := make(map[peer.ID]int64)
	for _, h := range e.Held {
		byPublisher[h.Publisher] = int64(h.multihashes)
	}
	for part, n := range c[e.ID] {
		if part.All {
			byPublisher[part.Publisher] = n
		}
	}
	var entries int64
	for _, n := range byPublisher {
		entries += n
	}
	return entries
}

// size returns the number of entries in some ranges. It reports false if no indexer has counted one of them.
func (c Counts) size(ranges []roleops.Part) (entries int64, known bool) {
	for _, r := range ranges {
		var all []int64
		for _, counted := range c {
			if n, ok := counted[r]; ok {
				all = append(all, n)
			}
		}
		if len(all) == 0 {
			return 0, false
		}
		entries += slices.Min(all)
	}
	return entries, true
}

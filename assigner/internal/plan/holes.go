package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file finds holes: the ranges of a chain that are on too few indexers. fill.go chooses the indexers that fill them.
//
// Finding a hole and choosing its target both require the order of the ads at which ranges start and end. There are two kinds of evidence
// for that order:
//
//   - Proof is the order reported by the indexers that are neither lost nor draining. Only proof decides whether a chain has enough
//     replicas, so that the decision still holds after the lost and draining indexers have left the pool.
//   - Hints add the order implied by heights, and the order reported by lost and draining indexers. Hints only help to choose a range and
//     its target, so a wrong hint costs at most an unnecessary copy.

// unit says whether replicas are counted by indexer or by zone.
type unit int

const (
	byIndexer unit = iota
	byZone
)

// partsOf returns a holdings.Part for each placement. Each Part has the content that its indexer will store once the steps planned so far
// are done and the owners have caught up. The Part of a lost or draining indexer is empty.
func partsOf(cs []placement, counted unit) []holdings.Part {
	parts := make([]holdings.Part, len(cs))
	for i, c := range cs {
		if !c.countsAsReplica() {
			parts[i] = parts[i].OrderOnly()
			continue
		}
		parts[i] = c.part()
		if counted == byZone {
			parts[i].Zone = c.on.Zone
		}
	}
	return parts
}

// part returns the content of h in the form that package holdings needs to count replicas.
func (h Held) part() holdings.Part {
	p := holdings.Part{
		Ranges: h.Ranges, Spans: h.spans, Borrowed: h.borrowed, Layout: h.layout, Height: h.Height,
		LacksContent: len(h.LeansOn) > 0, OffChain: holdings.OffChainNames(h.OffChain, h.OffChainParts),
	}
	p.Forked = p.MayCrossFork()
	return p
}

// hints returns everything that the placements suggest about the order of advertisements, whether or not it is proven. The result
// consists of holdings.Part values that only state an order, and add no content to any replica (see holdings.Part.OrderOnly).
func hints(cs []placement) (parts []holdings.Part) {
	byHeight := make(map[uint64]string)
	for _, c := range cs {
		part := c.part().OrderOnly()
		if c.layout != nil && !part.Forked {
			for ad, height := range c.layout.Heights {
				// Two branches can have different ads at one height. Choosing the greater CID string makes the result deterministic.
				byHeight[height] = max(byHeight[height], ad)
			}
		}
		part.Forked = false
		parts = append(parts, part)
		for _, loan := range c.borrowed {
			last, _ := c.last()
			parts = append(parts, orderHint(last.From, loan.From))
		}
	}
	var ads []string
	for _, height := range slices.Sorted(maps.Keys(byHeight)) {
		ads = append(ads, byHeight[height])
	}
	return append(parts, orderHint(ads...))
}

// orderHint returns a holdings.Part that has no content, and only states the order of the given advertisements, oldest first.
func orderHint(ads ...string) holdings.Part {
	return holdings.Part{Layout: &admin.Layout{Order: ads}}.OrderOnly()
}

// hole is a range of a chain that has too few replicas. Keepers, Possible and Growing are indexes into the field placements.
type hole struct {
	holdings.Hole
	publisher  peer.ID
	counted    unit
	placements []placement
	chain      *holdings.Chain
}

// findHoles returns the holes of publisher p that should be filled next, the newest first. The oldest holes come last because their fills
// are the most likely to get stuck: publishers mostly lose their oldest advertisements. If such a fill ran first, it would delay the
// fills of all other holes.
func (t *tally) findHoles(p peer.ID, wanted int, counted unit) (holes []hole) {
	cs := t.placements[p]
	parts := partsOf(cs, counted)
	for i, c := range cs {
		// Reports do not say which range an owner is filling, so assume that such an owner will have the whole chain.
		if c.Filling && t.owns(c) {
			parts[i].Ranges, parts[i].Borrowed = []admin.Range{{}}, nil
		}
	}
	chain := holdings.NewChain(slices.Concat(parts, hints(cs)), 0)
	found := chain.Holes(wanted)
	if len(found) == 0 {
		found = holdings.NewChain(parts, 0).Holes(wanted)
	}
	for _, h := range found {
		holes = append(holes, hole{Hole: h, publisher: p, counted: counted, placements: cs, chain: chain})
	}
	return holes
}

// includes reports whether indexer e has one of the placements at the given indexes.
func (h hole) includes(indexes []int, e *entry) bool {
	return slices.ContainsFunc(indexes, func(i int) bool { return h.placements[i].on == e })
}

// domains returns the domains of the placements at the given indexes.
func (h hole) domains(indexes []int) (domains []holdings.Domain) {
	for _, i := range indexes {
		domains = append(domains, h.placements[i].on.domain)
	}
	return domains
}

// excludes reports whether indexer e must not fill the hole, because e might then store content twice. That is the case if e may already
// have the hole's newest ad (h.Top) in one of these ways:
//   - e is among h.Keepers, so it already counts as a replica of that ad.
//   - The ad may be in e's open range.
//   - The ad may be in one of e's closed ranges, and e has copied some of its ranges from elsewhere (Held.filled).
//
// An indexer is not excluded merely because the ad may be in a closed range that it has ingested itself. A fill would then only divide
// the existing range.
func (h hole) excludes(e *entry) bool {
	mayHaveCopied := slices.ContainsFunc(h.Possible, func(i int) bool {
		c := h.placements[i]
		return c.on == e && c.filled && slices.ContainsFunc(c.stored(), h.mayBeIn)
	})
	return h.includes(h.Keepers, e) || h.includes(h.Growing, e) || mayHaveCopied
}

// mayBeIn reports whether the hole's newest ad may be in the closed range r. It returns false if r is open.
//
// If the order of the ad and r is unknown, the result is normally true. Indexers report no order for the spans of a chain that has a gap,
// so mayBeIn also uses a hint: the spans of one indexer rarely overlap. If an indexer has both the span r and another span that ends at
// the ad, r is assumed not to include the ad.
func (h hole) mayBeIn(r admin.Range) bool {
	if r.To == "" || r.To == h.Top {
		return r.To == h.Top
	}
	isOrdered := h.chain.IsAtOrBefore(h.Top, r.From) || h.chain.IsAtOrBefore(r.To, h.Top)
	endsAtTop := func(span admin.Range) bool { return span.To == h.Top }
	hasBoth := func(c placement) bool { return slices.Contains(c.spans, r) && slices.ContainsFunc(c.spans, endsAtTop) }
	return !isOrdered && !slices.ContainsFunc(h.placements, hasBoth)
}

// stopsFor returns the ads at which the target must stop when it fills the hole from the newest ad backward (roleops.Fill.Stops). The
// fill always stops at content that the target already has. If it adds a replica in a zone that lacks the hole's newest ad, it also stops
// at content on the other indexers of that zone, so that the zone does not store that content twice.
func (h hole) stopsFor(target *entry) []string {
	isNewZone := !slices.Contains(h.domains(h.Keepers), target.domain)
	return h.chain.Stops(h.Hole, func(i int) bool {
		e := h.placements[i].on
		return e == target || isNewZone && e.domain == target.domain
	})
}

// maxHeight returns an upper bound of the height of the hole's newest ad, for roleops.Fill.Height. The bound is the lowest height of any
// owner that is known to have passed the hole. If there is no such owner, the bound is the largest number of ads that any indexer has
// read.
func (h hole) maxHeight() uint64 {
	var bounds []uint64
	var mostRead uint64
	isAfterTop := func(r admin.Range) bool { return h.chain.IsAtOrBefore(h.Top, r.To) }
	for _, c := range h.placements {
		if c.on.Lost {
			continue
		}
		mostRead = max(mostRead, c.read())
		last, ok := c.last()
		switch {
		case !ok || last.To != "":
		case h.chain.IsAtOrBefore(h.Top, last.From):
			bounds = append(bounds, c.Height)
		case slices.ContainsFunc(c.borrowed, isAfterTop):
			bounds = append(bounds, c.read())
		}
	}
	return slices.Min(append(bounds, mostRead))
}

// read returns the number of advertisements that the indexer has read.
func (h Held) read() uint64 { return h.Height + h.Above + uint64(max(h.Pending, 0)) }

// stored returns the ranges and spans of c that count toward replicas.
func (c placement) stored() []admin.Range {
	if !c.countsAsReplica() || len(c.LeansOn) > 0 {
		return nil
	}
	return slices.Concat(c.Ranges, c.spans)
}

// overlappingSuccessors returns the indexers that would be poor successors of the given owner, because they may already have some of the
// advertisements that a successor would ingest. Such an indexer would store those advertisements again without adding a replica. The
// result never includes the owner itself. If owner is nil, the successor is assumed to ingest the whole chain.
func (t *tally) overlappingSuccessors(p peer.ID, owner *entry) (overlapping []*entry) {
	cs := t.placements[p]
	var source placement
	if i := slices.IndexFunc(cs, func(c placement) bool { return c.on == owner }); i >= 0 {
		source = cs[i]
	}
	last, _ := source.last()
	stop, order := cmp.Or(last.To, last.From), holdings.NewChain(hints(cs), 0)
	// omitted lists the ranges that a successor would not ingest: those that the owner stores, and those that the owner has borrowed. An
	// indexer overlaps only if it may have content outside these ranges.
	omitted := append([]admin.Range{{To: stop}}, source.borrowed...)
	if !source.filled {
		omitted = append(omitted, source.spans...)
	}
	if source.layout != nil {
		omitted = append(omitted, source.layout.Runs...)
	}
	for _, c := range cs {
		isNewer := func(r admin.Range) bool {
			if r.To == "" {
				return true
			}
			height := c.heightOf(r.To)
			isBelowCheckpoint := last.To == "" && height > 0 && height <= source.Height
			return !isBelowCheckpoint && !order.Covers(omitted, r)
		}
		if c.on != owner && slices.ContainsFunc(c.stored(), isNewer) {
			overlapping = append(overlapping, c.on)
		}
	}
	return overlapping
}

// heightOf returns the height of an advertisement, or 0 if the indexer has not reported it.
func (h Held) heightOf(ad string) uint64 {
	if h.layout == nil {
		return 0
	}
	return h.layout.Heights[ad]
}

// overlapsSuccessor reports whether indexer e may already have some of the ads that it would ingest as the successor of the owner
// previous; see overlappingSuccessors. It returns false if previous is nil.
func (t *tally) overlapsSuccessor(e *entry, p peer.ID, previous *entry) bool {
	hasContent := func(c placement) bool { return c.on == e && len(c.stored()) > 0 }
	return previous != nil && slices.ContainsFunc(t.placements[p], hasContent) && slices.Contains(t.overlappingSuccessors(p, previous), e)
}

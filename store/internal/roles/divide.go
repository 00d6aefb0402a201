package roles

import (
	"errors"
	"maps"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Divide returns the sections into which some advertisements divide the ranges and spans that the store has ingested itself.
func (c Fills) Divide(publisher peer.ID, at []cid.Cid) (sections []exchange.Section, err error) {
	known := c.s.Known(publisher)
	ads := make(map[rows.Position]cid.Cid)
	for _, ad := range at {
		entry, found, err := chains.On(c.s).AdState(ad)
		if err != nil {
			return nil, err
		}
		if found && entry.Publisher == publisher && isInChainOrder(known.Assignment, entry) {
			ads[entry.Pos] = ad
		}
	}
	if len(ads) == 0 {
		return nil, nil
	}
	ranges, err := c.placedRanges(known)
	for _, span := range slices.Concat(ranges, known.Assignment.Spans) {
		sections = appendSections(sections, span, ads)
	}
	return sections, err
}

// placedRanges returns the elements of Assignment.Ranges together with their first and last positions. It omits a range unless the
// content of its ads is known to be stored at the positions of those ads.
func (c Fills) placedRanges(p *state.Publisher) (placed []rows.Span, err error) {
	a := p.Assignment
	if !a.InPlace || a.HasPartsWithoutRange(p.Runs) {
		return nil, nil
	}
	for i, r := range a.Ranges {
		if a.IsRewind(i) {
			continue
		}
		preceding := a.Preceding(i)
		before, startErr := c.positionOr(a.Publisher, preceding, p.Progress.Epoch)
		// A range cannot be divided at its last position. Treat an open range as ending one position above its newest ad, so that it can
		// also be divided at the newest ad.
		last, endErr := c.positionOr(a.Publisher, r.To, c.endOfOpenRange(p)+1)
		if err := errors.Join(startErr, endErr); err != nil {
			return nil, err
		}
		if before > 0 || !preceding.Defined() {
			placed = append(placed, rows.Span{Range: r, First: before + 1, Last: last})
		}
	}
	return placed, nil
}

// positionOr returns the position of an ad, or 0 if the position is unknown. It returns the fallback if the CID is undefined.
func (c Fills) positionOr(publisher peer.ID, ad cid.Cid, fallback rows.Position) (rows.Position, error) {
	if !ad.Defined() {
		return fallback, nil
	}
	entry, found, err := chains.On(c.s).AdState(ad)
	if err != nil || !found || entry.Publisher != publisher {
		return 0, err
	}
	return entry.Pos, nil
}

// endOfOpenRange returns the position up to which an owner has all content of its open range.
func (c Fills) endOfOpenRange(p *state.Publisher) rows.Position {
	end := rows.StandOf(p.Progress, p.Requests).Pos
	if c.s.Frozen.Load() {
		end = min(end, p.Info.Frozen.Pos)
	}
	for _, l := range p.Assignment.Loans {
		if l.Last != 0 {
			end = min(end, l.First-1)
		}
	}
	return end
}

// appendSections appends the closed sections into which the given ads divide a span. It appends nothing unless one of the ads is
// within the span, and is not the span's last ad.
func appendSections(sections []exchange.Section, span rows.Span, ads map[rows.Position]cid.Cid) []exchange.Section {
	from := span.From
	for _, pos := range slices.Sorted(maps.Keys(ads)) {
		if span.First <= pos && pos < span.Last {
			sections = append(sections, exchange.Section{From: from, To: ads[pos]})
			from = ads[pos]
		}
	}
	if from != span.From && span.To.Defined() {
		sections = append(sections, exchange.Section{From: from, To: span.To})
	}
	return sections
}

// splitAt finds the closed range or span that includes the given ad, and divides it in two, so that the older range ends at that ad. It
// reports false if no range or span includes the ad before its end. It also reports false if the store cannot tell which content belongs
// on each side of the ad.
func splitAt(t *state.Tx, pub peer.ID, ad cid.Cid) (split bool, err error) {
	a := t.Publisher(pub).Assignment
	entry, known, err := chains.LedgerEntry(t, pub, ad)
	if err != nil || !known || !hasRole(a) || a.HasPartsWithoutRange(t.Publisher(pub).Runs) {
		return false, err
	}
	if !isInChainOrder(a, chains.AdState{Pos: entry.Pos, Verdict: entry.Verdict}) {
		return false, nil
	}
	for i, s := range a.Spans {
		if s.First <= entry.Pos && entry.Pos < s.Last {
			older, newer := s.Split(rows.AdRef{Ad: ad, Pos: entry.Pos})
			a.Spans = slices.Concat(a.Spans[:i], []rows.Span{older, newer}, a.Spans[i+1:])
			return true, t.Assign(a)
		}
	}
	abandoned := a.Abandoned(t.Publisher(pub).Runs)
	for i, r := range a.Ranges {
		// An abandoned range is not divided. It is identified by a name that depends on its ends, so the two resulting ranges would have
		// new names. rows.Runs would not list those names, and the ranges would no longer count as abandoned.
		_, isAbandoned := abandoned[r]
		if !r.To.Defined() || !a.InPlace || isAbandoned || a.IsRewind(i) {
			continue
		}
		before, placed, err := positionBefore(t, pub, rows.Range{From: a.Preceding(i)})
		end, hasEnd, endErr := chains.LedgerEntry(t, pub, r.To)
		if err := errors.Join(err, endErr); err != nil {
			return false, err
		}
		if placed && hasEnd && before < entry.Pos && entry.Pos < end.Pos {
			a.Ranges = slices.Concat(a.Ranges[:i], []rows.Range{{From: r.From, To: ad}, {From: ad, To: r.To}}, a.Ranges[i+1:])
			return true, t.Assign(a)
		}
	}
	return false, nil
}

// isInChainOrder reports whether the store has processed an ad, and the ad's position reflects its order in the chain. That need not be
// so for an ad that a fill or a merge has recorded.
func isInChainOrder(a rows.Assignment, entry chains.AdState) bool {
	isProcessed := entry.Verdict == rows.Applied || entry.Verdict == rows.Superseded
	isFilled := slices.ContainsFunc(a.Spans, func(s rows.Span) bool { return s.Filled && s.Has(entry.Pos) })
	return isProcessed && !isFilled && a.MergedUpTo(entry.Pos+1) == 0
}

package roles

import (
	"maps"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// When a former owner takes a publisher over again, its new range and its older ranges can belong to different replicas:
//
//	genesis ──A──► M1 ─────────C────────► growing
//	genesis ──────B──────► M2 ─────A────► growing
//
// Here, indexer A owned the publisher up to the ad M1, and later took it over from B at the ad M2. The content has two replicas only if
// M1 precedes M2. Indexer A therefore reports the order of the two ads. Without that order, the pool would have to copy A's older range.

// order returns the value of Layout.Order. It is nil unless the store has content from before its last takeover.
func (c chainRows) order(s *state.State, known *state.Publisher) ([]cid.Cid, error) {
	a := c.assignment
	isOlder := func(span rows.Span) bool { return span.Last <= a.Tail }
	if len(a.Run()) == len(a.Ranges) && !slices.ContainsFunc(a.Spans, isOlder) || known.Runs.LeftTo() > 0 || a.Rewinds() > 0 {
		return nil, nil
	}
	ranges := slices.Clone(a.Ranges)
	for _, span := range a.Spans {
		ranges = append(ranges, span.Range)
	}
	byPosition := make(map[rows.Position]cid.Cid)
	for _, r := range ranges {
		for _, ad := range []cid.Cid{r.From, r.To} {
			pos, err := c.positionInChainOrder(s, known, ad)
			if err != nil {
				return nil, err
			}
			if pos != 0 {
				byPosition[pos] = ad
			}
		}
	}
	positions := slices.Sorted(maps.Keys(byPosition))
	var ordered []cid.Cid
	for _, pos := range positions {
		ordered = append(ordered, byPosition[pos])
	}
	// A span normally starts directly after the ad Span.From. If another listed ad has a position between the two, the chain has forked
	// beyond the checkpoint. That ad is then on the abandoned branch, and is not an ancestor of the span, so no order is reported.
	followsFork := func(span rows.Span) bool {
		next := slices.Index(ordered, span.From) + 1
		return !span.Filled && 0 < next && next < len(positions) && positions[next] < span.First
	}
	if slices.ContainsFunc(a.Spans, followsFork) {
		return nil, nil
	}
	return ordered, nil
}

// positionInChainOrder returns the position of an ad. It returns 0 if the ad has no position, or if a copy or a merge may have
// assigned the position, which then need not follow the order of the chain.
func (c chainRows) positionInChainOrder(s *state.State, known *state.Publisher, ad cid.Cid) (rows.Position, error) {
	if !ad.Defined() {
		return 0, nil
	}
	entry, found, err := engine.GetRow(c.r, s.KeySecret.LedgerKey(ad), rows.Decode[rows.Ledger])
	if err != nil || !found || !rows.IsAboveSlots(entry.Pos, c.progress.Epoch) {
		return 0, err
	}
	publisher, err := s.Peers.Name(c.r, entry.Publisher)
	if err != nil || publisher != c.assignment.Publisher {
		return 0, err
	}
	hasHeight := entry.Pos <= c.progress.Mark.Pos && known.Runs.At(entry.Pos).Height > 0
	isInPlace := c.assignment.InPlace && c.assignment.MergedUpTo(entry.Pos) == 0
	if !hasHeight && !isInPlace {
		return 0, nil
	}
	return entry.Pos, nil
}

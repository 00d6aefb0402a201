package roles

import (
	"maps"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Divide implements storeapi.Spans.
func (c Fills) Divide(publisher peer.ID, at []cid.Cid) ([]storeapi.Section, error) {
	a := c.s.Known(publisher).Assignment
	ads := make(map[rows.Position]cid.Cid)
	for _, ad := range at {
		entry, found, err := chains.On(c.s).AdState(ad)
		if err != nil {
			return nil, err
		}
		if found && entry.Publisher == publisher && isInChainOrder(a, entry) {
			ads[entry.Pos] = ad
		}
	}
	positions := slices.Sorted(maps.Keys(ads))
	var sections []storeapi.Section
	for _, span := range a.Spans {
		from := span.From
		for _, pos := range positions {
			if span.First <= pos && pos < span.Last {
				sections = append(sections, storeapi.Section{From: from, To: ads[pos]})
				from = ads[pos]
			}
		}
		if from != span.From {
			sections = append(sections, storeapi.Section{From: from, To: span.To})
		}
	}
	return sections, nil
}

// isInChainOrder reports whether the store has processed an ad at its own position. Fills and merges record ads at other positions.
func isInChainOrder(a rows.Assignment, entry chains.AdState) bool {
	isProcessed := entry.Verdict == rows.Applied || entry.Verdict == rows.Superseded
	isFilled := slices.ContainsFunc(a.Spans, func(s rows.Span) bool { return s.Filled && s.Has(entry.Pos) })
	return isProcessed && !isFilled && a.MergedUpTo(entry.Pos+1) == 0
}

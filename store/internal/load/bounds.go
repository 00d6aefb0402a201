package load

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file finds the content that belongs to some ledger entries. Ingest stores an ad's content at the position of its entry, but three
// events separate them:
//
//   - A reset of the progress gives the ads new positions, and leaves their content at or below Progress.Epoch.
//   - A merge loads content at the checkpoint to which it moves the mark. Assignment.Merges records that. For the merges of older
//     releases, the only sign is that the heights of the positions in between are unknown.
//   - A backfill by copy loads content at the end of the range that it adds. Ads that the store had read keep their positions.

// contentBounds selects generations by their positions.
type contentBounds struct {
	first, last rows.Position
	epoch       rows.Position // all content at or below it is selected too, unless it is 0
	rangeEnd    rows.Position // content that starts there is selected too, unless it is 0
}

// has implements ChainPart.Has.
func (b contentBounds) has(oldest, newest uint64) bool {
	from, to := rows.Position(oldest), rows.Position(newest)
	return from <= b.last && to >= b.first || b.epoch != 0 && from <= b.epoch || b.rangeEnd != 0 && from == b.rangeEnd
}

// contentInRanges returns bounds that include the content of the ledger entries in the interval [first, last] of Assignment.Ranges.
func contentInRanges(t *state.Tx, pub peer.ID, first, last rows.Position) (contentBounds, error) {
	known := t.Publisher(pub)
	merged := known.Assignment.MergedUpTo(last)
	b := contentBounds{first: first, last: max(last, merged), epoch: known.Progress.Epoch}
	if isInPlace(known) {
		return b, nil
	}
	for _, r := range known.Assignment.Ranges {
		if !r.To.Defined() {
			continue
		}
		end, isKnown, err := chains.LedgerEntry(t, pub, r.To)
		if err != nil {
			return b, err
		}
		if isKnown && end.Pos >= last && (b.rangeEnd == 0 || end.Pos < b.rangeEnd) {
			b.rangeEnd = end.Pos
		}
	}
	if known.Runs.At(last).Height > 0 {
		return b, nil
	}
	b.last = rows.MaxPosition
	if b.rangeEnd != 0 {
		b.last = b.rangeEnd + 1 // the entries of a copy are one position below its content
	}
	for _, run := range known.Runs {
		if run.Pos > last {
			b.last = min(b.last, run.Pos)
			break
		}
	}
	b.last = max(b.last, merged)
	return b, nil
}

// ContentEnd returns the highest position at which the store can have content of the ad at pos, or of an older one.
func ContentEnd(t *state.Tx, pub peer.ID, pos rows.Position) (rows.Position, error) {
	b, err := contentInRanges(t, pub, 0, pos)
	end := max(b.last, b.rangeEnd)
	for _, span := range t.Publisher(pub).Assignment.Spans {
		if span.Copied && span.Has(pos) {
			end = max(end, span.Last)
		}
	}
	return end, err
}

// isInPlace reports whether only resets and the recorded merges have separated content from its ledger entries.
func isInPlace(p *state.Publisher) bool { return p.Assignment.InPlace && p.Runs.LeftTo() == 0 }

// mayShareInRanges reports whether the ledger entries at a position of Assignment.Ranges can come from a copy or a merge.
func mayShareInRanges(p *state.Publisher, pos rows.Position) bool {
	return p.Assignment.MergedUpTo(pos) != 0 || !isInPlace(p) && p.Runs.At(pos).Height == 0
}

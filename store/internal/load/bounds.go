package load

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file finds the content that belongs to a sequence of ledger entries. Ingest stores an ad's content at the position of the ad's
// ledger entry, but three events give the content and the entry different positions:
//
//   - A reset of the progress gives the ads new positions, and leaves their content at or below Progress.Epoch.
//   - A merge advances the checkpoint, and loads all content at the position of the new checkpoint. Assignment.Merges records that.
//     Older releases did not record merges. The only sign of their merges is that the positions between the old and the new checkpoint
//     have no known heights.
//   - A backfill by copy loads all content at the end of the range that it adds, but the ledger entries of ads that the store had
//     already read keep their positions.

// contentBounds selects content by its position. The unit of selection is a generation (rows.Generation): the postings that one publisher
// has added to a record between two removals. A generation extends from the position of its oldest ad to that of its newest, and is
// selected if it overlaps the interval [first, last].
type contentBounds struct {
	first, last rows.Position
	// If epoch is not 0, all content at or below it is selected too.
	epoch rows.Position
	// A generation that starts at one of rangeEnds is selected too.
	rangeEnds []rows.Position
	// A generation that both starts and ends at one of the omitted positions is never selected.
	omitted []rows.Position
}

// has implements ChainPart.Has.
func (b contentBounds) has(oldest, newest uint64) bool {
	from, to := rows.Position(oldest), rows.Position(newest)
	if from == to && slices.Contains(b.omitted, from) {
		return false
	}
	return from <= b.last && to >= b.first || b.epoch != 0 && from <= b.epoch || slices.Contains(b.rangeEnds, from)
}

// contentOfCopy returns the bounds of the content of a copied span. The copy has stored all of its content at span.Last. A later resync
// can add content at the lower positions of the span, because it stores what it restores at the positions of the ledger entries.
//
// The bounds include those lower positions only once the checkpoint has reached span.Last. Until then, the store may not have applied all
// removals to the restored content, so that content could include something that is already removed from the copy.
func contentOfCopy(known *state.Publisher, span rows.Span) contentBounds {
	if span.Last > known.Progress.Mark.Pos {
		return contentBounds{first: span.Last, last: span.Last}
	}
	return contentBounds{first: span.First, last: span.Last}
}

// restoredBetweenSlots returns a function that selects the content that a resync has stored between slots, at positions that belong to no
// span. The copied ads of a span share one slot, but the walk of a resync gives each of them its own position, in descending order.
//
// Those positions do not show to which span an ad belongs, so a copy of any span that has a slot must include all such content. It cannot
// be left out, because it may be the only content of the span, after an operator has deleted the rest.
func restoredBetweenSlots(t *state.Tx, pub peer.ID) (func(oldest, newest uint64) bool, error) {
	known := t.Publisher(pub)
	area := known.Assignment.SlotArea(known.Progress.Epoch)
	spans := make([]rows.Span, len(known.Assignment.Spans))
	for i, span := range known.Assignment.Spans {
		var err error
		if spans[i], err = chains.Narrowed(t, pub, span); err != nil {
			return nil, err
		}
	}
	isRestored := func(pos rows.Position) bool {
		return area.Has(pos) && !slices.ContainsFunc(spans, func(s rows.Span) bool { return s.HasContentAt(pos) })
	}
	return func(oldest, newest uint64) bool {
		return isRestored(rows.Position(oldest)) || isRestored(rows.Position(newest))
	}, nil
}

// contentInRanges returns bounds that include the content of the ledger entries in the interval [first, last] of Assignment.Ranges.
func contentInRanges(t *state.Tx, pub peer.ID, first, last rows.Position) (b contentBounds, err error) {
	known := t.Publisher(pub)
	merged := known.Assignment.MergedUpTo(last)
	b = contentBounds{first: first, last: max(last, merged), epoch: known.Progress.Epoch}
	if isInPlace(known) {
		return b, nil
	}
	if b.rangeEnds, err = possibleCopyEnds(t, pub, last); err != nil || known.Runs.At(last).Height > 0 {
		return b, err
	}
	b.last = known.Runs.NextOnChain(last)
	if len(b.rangeEnds) > 0 {
		b.last = min(b.last, slices.Max(b.rangeEnds)+1) // the entries of a copy are one position below its content
	}
	b.last = max(b.last, merged)
	return b, nil
}

// possibleCopyEnds returns the positions at which a backfill may have loaded the content of the ad at pos. A backfill loads content at
// the end of its range, so the first result is the nearest end of a range at or above pos. A fork may have divided that range since
// the backfill, so the ends of the abandoned ranges that follow it are included too.
func possibleCopyEnds(t *state.Tx, pub peer.ID, pos rows.Position) (ends []rows.Position, err error) {
	a := t.Publisher(pub).Assignment
	positions, next := make([]rows.Position, len(a.Ranges)), -1
	for i, r := range a.Ranges {
		if !r.To.Defined() || a.IsRewind(i) {
			continue
		}
		end, isKnown, err := chains.LedgerEntry(t, pub, r.To)
		if err != nil {
			return nil, err
		}
		if isKnown {
			positions[i] = end.Pos
		}
		if isKnown && end.Pos >= pos && (next < 0 || end.Pos < positions[next]) {
			next = i
		}
	}
	if next < 0 {
		return nil, nil
	}
	abandoned, end := a.Abandoned(t.Publisher(pub).Runs), next+1
	for end < len(a.Ranges) && abandoned[a.Ranges[end]] != (rows.ChainID{}) {
		end++
	}
	return positions[next:end], nil
}

// backfillEndsWithin finds the backfills whose ledger entries may lie within the positions of a span, and returns the positions of their
// content. A backfill loads its content at the end of its range, and gives all of its new ledger entries one shared position just below
// that. If the shared position is within the span, it does not show whether an ad belongs to the span or to the backfill.
func backfillEndsWithin(t *state.Tx, pub peer.ID, span rows.Span) (ends []rows.Position, _ error) {
	known := t.Publisher(pub)
	a := known.Assignment
	if a.InPlace {
		return nil, nil
	}
	for i, r := range a.Ranges {
		if !r.To.Defined() || a.IsRewind(i) {
			continue
		}
		end, isKnown, err := chains.LedgerEntry(t, pub, r.To)
		if err != nil {
			return nil, err
		}
		overlaps := isKnown && (span.Has(end.Pos-1) || span.Has(end.Pos))
		if overlaps && known.Runs.At(end.Pos-1).Height == 0 {
			ends = append(ends, end.Pos)
		}
	}
	return ends, nil
}

// copyEndsWithin finds the other copied spans whose slot lies within the positions of span, and returns the positions of their content.
// The ledger entries that share such a slot cause the same ambiguity as those of a backfill; see backfillEndsWithin.
func copyEndsWithin(a rows.Assignment, span rows.Span) (ends []rows.Position) {
	for _, other := range a.Spans {
		if other.Copied && other.Slot != span.Slot && span.Has(other.Slot) {
			ends = append(ends, other.Last)
		}
	}
	return ends
}

// mergeEndsOver returns the positions to which merges may have moved the content of a span.
func mergeEndsOver(known *state.Publisher, span rows.Span) (ends []rows.Position) {
	for _, m := range known.Assignment.Merges {
		if span.Last < m.Last && (m.After < span.Last || span.Last <= known.Progress.Epoch) {
			ends = append(ends, m.Last)
		}
	}
	return ends
}

// abandonedSlots returns the positions at which the store has only copies of abandoned ranges.
func abandonedSlots(known *state.Publisher) (positions []rows.Position) {
	a := known.Assignment
	abandoned := a.Abandoned(known.Runs)
	for _, s := range a.Spans {
		if _, isAbandoned := abandoned[s.Range]; isAbandoned && s.Copied && s.Last == s.Slot+1 {
			positions = append(positions, s.Last)
		}
	}
	return positions
}

// skipAbandonedTail returns the lowest position that a copy of the interval [first, last] needs. That is normally first. However, the
// interval may start in a tail that the publisher has abandoned in a fork, and continue on the new branch. The result is then the start of
// the new branch, because the abandoned tail is an off-chain part, which the pool copies separately. The tail is not skipped if its
// positions may also hold content of the current branch.
func skipAbandonedTail(known *state.Publisher, first, last rows.Position) rows.Position {
	a, next := known.Assignment, known.Runs.NextOnChain(first)
	if next > last || !known.Runs.WasBypassed(first) {
		return first
	}
	// A backfill or a merge may have given an abandoned position to ads that precede the fork point.
	mayBeShared := !a.InPlace || a.MergedUpTo(first) != 0
	// A copied span among the abandoned positions may belong to the new branch, because a store chooses the position of a copy before it
	// has read the copy's ads.
	isCopyBetween := func(s rows.Span) bool { return s.Copied && first <= s.Last && s.Last < next }
	if mayBeShared || slices.ContainsFunc(a.Spans, isCopyBetween) {
		return first
	}
	return next
}

// ContentEnd returns the highest position at which the store can have content of the ad at pos, or of an older one.
func ContentEnd(t *state.Tx, pub peer.ID, pos rows.Position) (rows.Position, error) {
	b, err := contentInRanges(t, pub, 0, pos)
	end := slices.Max(append(b.rangeEnds, b.last))
	for _, span := range t.Publisher(pub).Assignment.Spans {
		if span.Copied && span.Has(pos) {
			end = max(end, span.Last)
		}
	}
	return end, err
}

// isInPlace reports whether the content of each ad is at the position of the ad's ledger entry, apart from two exceptions that the store
// can locate: content from before a reset of the progress, and content of the merges in Assignment.Merges.
func isInPlace(p *state.Publisher) bool {
	return p.Assignment.InPlace && !hasUnplacedParts(p)
}

// hasUnplacedParts reports whether the store has off-chain content without a range, such as an import. Such content may lie at the
// positions of any range, although it does not belong to the ads of that range.
//
// Unlike Assignment.HasPartsWithoutRange, it ignores the parts that NameUnserved creates. Such a part is only a name for some ads of the
// chain, and their content stays where it was.
func hasUnplacedParts(p *state.Publisher) bool {
	ranges := slices.Collect(maps.Values(p.Assignment.Abandoned(p.Runs)))
	return slices.ContainsFunc(p.Runs.LeftNames(), func(name rows.ChainID) bool {
		return !name.IsUnserved() && !slices.Contains(ranges, name)
	})
}

// mayShareInRanges reports whether several ads may share a position within Assignment.Ranges, because a copy or a merge may have
// written the ledger entries at that position.
func mayShareInRanges(p *state.Publisher, pos rows.Position) bool {
	return p.Assignment.MergedUpTo(pos) != 0 || !isInPlace(p) && p.Runs.At(pos).Height == 0
}

package chains

import (
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// SpansReflecting returns the spans that the removal at pos must not be applied to. A removal normally deletes content at lower positions.
// However, a span can have lower positions than the removal, and yet end at or after the removal in the chain. Its content then already
// reflects the removal. This happens if a walk has given the span's last ad a higher position since the span was stored, which is possible
// in two cases:
//
//   - The store has started a new epoch, and reads the chain again.
//   - The store had copied the span without reading it, and the checkpoint has jumped over the span.
//
// The parameter passed lists ads that the caller knows to be at least as new as the removal. They need not be in the ledger.
func SpansReflecting(t *state.Tx, pub peer.ID, pos rows.Position, passed []cid.Cid) (spans []rows.Span, _ error) {
	a, progress := t.Publisher(pub).Assignment, t.Progress(pub)
	for _, s := range a.Spans {
		isOfOlderEpoch := s.Last <= progress.Epoch
		mayBeJumped := s.Copied && s.Last < pos && pos <= progress.Mark.Pos
		if !isOfOlderEpoch && !mayBeJumped {
			continue
		}
		end, known, err := LedgerEntry(t, pub, s.To)
		if err != nil {
			return nil, err
		}
		if !known && isOfOlderEpoch && bordersUnreadLoan(t, a, s) {
			// The ledger has no position for the span's last ad, but the span shares its start or its end with a borrowed range. Every
			// borrowed range ends beyond the checkpoint, so the span does too. Use the checkpoint's position as a lower bound for the
			// position of the span's last ad.
			end.Pos, known = progress.Mark.Pos, true
		}
		isEnd := func(ad cid.Cid) bool { return t.State.KeySecret.SameAd(ad, s.To) }
		if known && pos <= end.Pos || slices.ContainsFunc(passed, isEnd) {
			spans = append(spans, s)
		}
	}
	return spans, nil
}

// RangesReflecting is like SpansReflecting, but protects the ranges that the store ingested in earlier epochs. It returns nil unless those
// ranges already reflect the removal at pos.
//
// The store does not record the positions of those ranges, so the result covers all positions of the earlier epochs. It leaves out only
// the positions that hold the content of copied spans, because the source of a copy may have missed the removal.
func RangesReflecting(t *state.Tx, pub peer.ID, pos rows.Position) (spans []rows.Span, _ error) {
	a, epoch := t.Publisher(pub).Assignment, t.Progress(pub).Epoch
	if epoch == 0 || !a.InPlace {
		return nil, nil
	}
	if reflected, err := isReflectedByRange(t, a, pos); err != nil || !reflected {
		return nil, err
	}
	excluded := []rows.Position{epoch + 1}
	for _, s := range a.Spans {
		if s.Copied && s.Last <= epoch {
			excluded = append(excluded, s.Last)
		}
	}
	slices.Sort(excluded)
	first := rows.Position(1)
	for _, next := range excluded {
		spans = append(spans, rows.Span{First: first, Last: next - 1})
		first = next + 1
	}
	return spans, nil
}

// isReflectedByRange reports whether the content of earlier epochs already reflects the removal at pos. That is the case if a closed
// range includes the removal, because the store has then applied the removal before. It is also the case if the removal precedes all
// ranges, because a removal does not affect newer content.
func isReflectedByRange(t *state.Tx, a rows.Assignment, pos rows.Position) (bool, error) {
	epoch := t.Progress(a.Publisher).Epoch
	for i, r := range a.Ranges {
		if !r.To.Defined() || a.IsRewind(i) {
			continue
		}
		end, known, err := LedgerEntry(t, a.Publisher, r.To)
		if err != nil {
			return false, err
		}
		isInChainOrder := known && rows.IsAboveSlots(end.Pos, epoch) && a.MergedUpTo(end.Pos) == 0
		if !isInChainOrder || pos > end.Pos {
			continue
		}
		start, hasReadStart, err := LedgerEntry(t, a.Publisher, r.From)
		if err != nil {
			return false, err
		}
		if !hasReadStart || start.Pos < pos || i == 0 && !isOldestRangeOfThisEpoch(t, a, start, end) {
			return true, nil
		}
	}
	return false, nil
}

// isOldestRangeOfThisEpoch reports whether the store is known to have ingested its oldest range in the current epoch. start and end are
// the ledger entries of the ads Range.From and Range.To.
func isOldestRangeOfThisEpoch(t *state.Tx, a rows.Assignment, start, end rows.Ledger) bool {
	progress := t.Progress(a.Publisher)
	if len(a.Run()) == len(a.Ranges) && a.Tail > progress.Epoch {
		return true
	}
	// The test above does not cover a store whose ranges have gaps, because Assignment.Tail is the start of only the newest adjoining
	// ranges. The oldest range also belongs to this epoch if it starts at the takeover that began the epoch, and the store has ingested
	// its last ad since then.
	hasIngested := end.Pos <= progress.Mark.Pos && (end.Verdict == rows.Applied || end.Verdict == rows.Superseded)
	return start.Pos == progress.Epoch+rows.ResetStride && hasIngested
}

// bordersUnreadLoan reports whether a span has the same start or the same end as a borrowed range that the store has not read.
func bordersUnreadLoan(t *state.Tx, a rows.Assignment, s rows.Span) bool {
	sameAd := t.State.KeySecret.SameAd
	return slices.ContainsFunc(a.Loans, func(l rows.Loan) bool { return l.Last == 0 && (sameAd(l.From, s.From) || sameAd(l.To, s.To)) })
}

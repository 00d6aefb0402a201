package chains

import (
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// SpansReflecting returns the spans whose content is newer than the removal at pos, although their positions are lower. Such a span
// already reflects the removal, which must not delete the span's content. This happens if a walk has given the span's last ad a higher
// position since the span was stored, which is possible in two cases:
//
//   - The store has started a new epoch, and reads the chain again.
//   - The store had copied the span without reading it, and its checkpoint has jumped over it.
//
// passed lists ads that the caller knows to be at least as new as the removal. They need not be in the ledger.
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
			// Every loan follows the checkpoint, so a span that shares an end with a loan does too. The position of the checkpoint is
			// therefore a lower bound for the end of the span.
			end.Pos, known = progress.Mark.Pos, true
		}
		isEnd := func(ad cid.Cid) bool { return t.State.KeySecret.SameAd(ad, s.To) }
		if known && pos <= end.Pos || slices.ContainsFunc(passed, isEnd) {
			spans = append(spans, s)
		}
	}
	return spans, nil
}

// RangesReflecting is like SpansReflecting for the ranges of earlier epochs. Their positions are not recorded, so the result has all
// positions of those epochs, except those of copies. The source of a copy may have missed the removal.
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

// isReflectedByRange reports whether the content of earlier epochs reflects the removal at pos. That is the case if a closed range includes
// the removal, because the store has then applied it before. A removal that precedes all ranges cannot concern their content either.
func isReflectedByRange(t *state.Tx, a rows.Assignment, pos rows.Position) (bool, error) {
	epoch := t.Progress(a.Publisher).Epoch
	isOldestOfThisEpoch := len(a.Run()) == len(a.Ranges) && a.Tail > epoch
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
		if !hasReadStart || start.Pos < pos || i == 0 && !isOldestOfThisEpoch {
			return true, nil
		}
	}
	return false, nil
}

// bordersUnreadLoan reports whether a span has the same start or the same end as a loan that the store has not read.
func bordersUnreadLoan(t *state.Tx, a rows.Assignment, s rows.Span) bool {
	sameAd := t.State.KeySecret.SameAd
	return slices.ContainsFunc(a.Loans, func(l rows.Loan) bool { return l.Last == 0 && (sameAd(l.From, s.From) || sameAd(l.To, s.To)) })
}

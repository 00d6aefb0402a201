package merge

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A span (rows.Span) is a closed range that a store has in addition to the ranges that lead to its checkpoint. When a holder takes a
// publisher over, it may start the chain over at an ad that is older than its own spans. Those spans keep their positions, which are then
// below the new epoch. They therefore seem older than every ad that a merge brings. This file finds the true order of such spans in the
// chain, so that removals that precede a span do not delete its content.

// oldSpan is a span of the target that has positions below the epoch.
type oldSpan struct {
	rows.Span
	// end is the position that the span's newest ad has after the merge, or 0 if that position is unknown.
	end rows.Position
}

// positionOldSpans sets p.oldSpans, and restricts the merge where an old span makes it unsafe:
//
//   - If the span may be newer than the offered checkpoint, the source may never have had its content. The merge then deletes nothing
//     below the epoch.
//   - If the positions of both the span and a borrowed range are unknown, the span may precede or follow the ads of the source's tail.
//     That tail is then not merged.
func (m *Merge) positionOldSpans(p *plan) error {
	own, epoch := p.before.Assignment, p.before.Progress.Epoch
	isUnplaced := func(l rows.Loan) bool { return l.Last == 0 && m.plannedPosition(p, l.To) == 0 }
	for _, span := range own.Spans {
		if span.Last > epoch {
			continue
		}
		recorded, err := m.recordedPosition(p, span.To)
		if err != nil {
			return err
		}
		end := cmp.Or(recorded, m.plannedPosition(p, span.To))
		p.oldSpans = append(p.oldSpans, oldSpan{span, end})

		mayBeNewer := span.Filled && end == 0 && !m.sourceHasApplied(p, span.To)
		if p.checkpoint != nil && (mayBeNewer || end > p.checkpoint.pos) {
			p.keepBelow = max(p.keepBelow, epoch)
		}
		if mayBeNewer && len(p.tail) > 0 && slices.ContainsFunc(own.Loans, isUnplaced) {
			p.tail, p.result.Obstacle = nil, cmp.Or(p.result.Obstacle, unknownOrder)
		}
	}
	return nil
}

// recordedPosition returns the position of an ad in the target's ledger, or 0 if the ledger does not have the ad.
func (m *Merge) recordedPosition(p *plan, ad cid.Cid) (pos rows.Position, err error) {
	if err := m.s.Enter(); err != nil {
		return 0, err
	}
	defer m.s.Exit()
	err = m.s.Read(func(t *state.Tx) error {
		entry, known, err := chains.LedgerEntry(t, p.source.Publisher, ad)
		if known {
			pos = entry.Pos
		}
		return err
	})
	return pos, err
}

// plannedPosition returns the position that the plan gives to an ad at the target. An ad of the source's tail has its own position. An ad
// that the catch-up passes counts as being at the offered checkpoint. For any other ad, the result is 0.
func (m *Merge) plannedPosition(p *plan, ad cid.Cid) rows.Position {
	key := m.s.KeySecret.LedgerKey(ad)[1:]
	matches := func(s step) bool { return bytes.Equal(s.Key, key) }
	if i := slices.IndexFunc(p.tail, matches); i >= 0 {
		return p.tail[i].pos
	}
	if p.checkpoint != nil && (matches(*p.checkpoint) || slices.ContainsFunc(p.passed, matches)) {
		return p.checkpoint.pos
	}
	return 0
}

// spansReflecting returns the old spans that end at or after the removal at position pos in the merged tail. Their content already
// reflects that removal, so the removal must not be applied to them. It is the counterpart of chains.SpansReflecting for a merge.
func (p *plan) spansReflecting(pos rows.Position) (spans []rows.Span) {
	for _, s := range p.oldSpans {
		if pos <= s.end {
			spans = append(spans, s.Span)
		}
	}
	return spans
}

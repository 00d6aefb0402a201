package chains

import (
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// SpansReflecting returns the spans that already reflect the removal at pos, although their positions are lower. A store has such spans
// if it has started over in a takeover, and reads the chain again. A walk then passes the end of a span before any older removal.
//
// passed lists ads that are not older than the removal, but that the ledger may lack.
func SpansReflecting(t *state.Tx, pub peer.ID, pos rows.Position, passed []cid.Cid) (spans []rows.Span, _ error) {
	a, progress := t.Publisher(pub).Assignment, t.Progress(pub)
	for _, s := range a.Spans {
		if s.Last > progress.Epoch {
			continue
		}
		end, known, err := LedgerEntry(t, pub, s.To)
		if err != nil {
			return nil, err
		}
		followsMark := slices.ContainsFunc(a.Loans, func(l rows.Loan) bool { return l.To == s.To && l.Last == 0 })
		if known && pos <= end.Pos || followsMark && pos <= progress.Mark.Pos || slices.Contains(passed, s.To) {
			spans = append(spans, s)
		}
	}
	return spans, nil
}

package merge

import (
	"bytes"
	"slices"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// shouldSkipAhead reports whether the target should continue from the source's checkpoint without loading the content before that
// checkpoint. The argument passed lists the ads that a catch-up would pass, and ends with the source's checkpoint.
//
// A catch-up would load all content up to the source's checkpoint. That includes the ranges that the target has borrowed, so the pool
// would get a surplus replica of those ranges. If the target skips ahead instead, the pool copies only the ranges that lack a replica.
//
// Skipping ahead has two conditions. The target must have no content, because it misses the removals in the skipped ads. The source must
// be an owner with a higher checkpoint.
func (m *Merge) shouldSkipAhead(p *plan, passed []step) bool {
	isEmpty := p.before.Progress.Multihashes == 0
	isOwnerAhead := p.source.Takes && p.source.Checkpoint.Height > m.contentEndOf(p.before).Height
	if !p.loadsBody() || !isEmpty || !isOwnerAhead {
		return false
	}
	return slices.ContainsFunc(p.before.Assignment.Loans, func(l rows.Loan) bool {
		key := m.s.KeySecret.LedgerKey(l.To)
		return slices.ContainsFunc(passed, func(s step) bool { return bytes.Equal(ledgerKey(s.ChainAd), key) })
	})
}

package merge

import (
	"bytes"
	"slices"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// shouldSkipAhead reports whether the target should continue from the source's checkpoint without loading the content before it. passed
// ends with that checkpoint.
//
// A catch-up loads all of that content, even the ranges that the target has borrowed, so the pool would store those once more. If the
// target skips ahead instead, the pool copies only the missing ranges. The target then misses the removals in between, which is harmless
// only if it has no content. It can skip ahead only to an owner with a higher checkpoint.
func (m *merge) shouldSkipAhead(p *plan, passed []step) bool {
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

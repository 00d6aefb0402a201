package roles

import (
	"slices"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// divideAtForks divides each element of c.Spans at any fork point within it. The next owner recognizes a borrowed range only when it
// reads the range's newest ad, and it never reads an abandoned ad. If a range ended on an abandoned branch, the next owner would
// therefore store all of it again, including the ads before the fork point.
//
// The store does not record the forks beyond its checkpoint. It detects such a fork by finding a span whose preceding ad (Range.From) is
// in the middle of an older span or borrowed range.
func (c *Closed) divideAtForks(t *state.Tx) error {
	a := t.Publisher(c.Publisher).Assignment
	older := slices.Clone(a.Spans)
	for _, l := range a.Loans {
		older = append(older, rows.Span{Range: l.Range, First: l.First, Last: l.Last})
	}
	for _, branch := range a.Spans {
		if branch.Filled || !branch.From.Defined() {
			continue
		}
		fork, known, err := chains.LedgerEntry(t, c.Publisher, branch.From)
		if err != nil {
			return err
		}
		for _, r := range older {
			hasFork := known && !r.Filled && r.First <= fork.Pos && fork.Pos < r.Last && r.Last < branch.First
			i := slices.Index(c.Spans, r.Range)
			if hasFork && i >= 0 && len(c.Spans) < exchange.MaxBorrowed {
				c.Spans[i].From = branch.From
				c.Spans = append(c.Spans, rows.Range{From: r.From, To: branch.From})
			}
		}
	}
	return nil
}

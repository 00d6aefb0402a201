package rangetest

import (
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/merge"
)

// merge merges the source's replica into that of m, which sometimes has no room for content.
func (q *sequence) merge(m, source member) string {
	if !m.hasRole() || !source.hasRole() {
		return ""
	}
	ctx, noPause := m.t.Context(), func() error { return nil }
	from := merge.On(source.s)
	described := must(from.Describe(ctx, m.summaries(), noPause))
	running := must(merge.On(m.s).Begin(ctx, described, func(_, _ peer.ID) bool { return true }, noPause))
	text := fmt.Sprintf("%s from %s", m.name, source.name)
	if q.rand.IntN(6) == 0 {
		running.OmitContent(q.c.id)
		text += ", without content"
	}
	if selections := running.Selections(); len(selections) > 0 {
		ids := make(map[uint64]uint64)
		m.must(from.Export(ctx, selections, func(records []exchange.MergedRecord, providers []exchange.MergedProvider) error {
			return errors.Join(running.AddRecords(records, ids), running.AddProviders(providers))
		}))
		if len(ids) > 0 {
			m.loadPostings(must(load.On(m.s).Loader("merge")), source, ids)
		}
		m.must(running.Commit(ctx, source.summaries()))
	}
	result := running.Results()[0]
	q.c.hasCaughtUpByMerge = q.c.hasCaughtUpByMerge || described[0].Checkpoint != nil
	return fmt.Sprintf("%s: %d ads, keeps %d records, obstacle %q, error %v", text, result.Ads, result.Kept, result.Obstacle, result.Err)
}

// summaries returns the summary of the member's chain, in the form that a merge expects.
func (m member) summaries() []exchange.ChainSummary {
	summary, _, err := merge.On(m.s).Summary(m.c.id)
	m.must(err)
	return []exchange.ChainSummary{summary}
}

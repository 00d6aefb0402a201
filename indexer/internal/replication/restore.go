package replication

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// DiscardUnfinished ends the copies and the uploads of a publisher, which may have lost postings that nothing would restore. Its sync must
// not be running.
func (m *Member) DiscardUnfinished(publisher peer.ID) error {
	defer m.renewWants(publisher)
	return m.cfg.Store.Copies.DiscardUnfinished(publisher)
}

// RestoreLost fetches the postings that the store has lost in some spans of hashes from the other members. It returns the publishers of
// which they do not have all items, and reports whether all members have responded.
func (m *Member) RestoreLost(ctx context.Context, spans []store.Span, publishers []peer.ID) (left []peer.ID, hasAskedAll bool, err error) {
	if err := m.cfg.Store.Sync(); err != nil {
		return nil, false, err
	}
	own := make(map[peer.ID]segment.Report, len(publishers))
	for _, publisher := range publishers {
		if own[publisher], err = m.logs.Report(publisher); err != nil {
			return nil, false, err
		}
	}
	wanted := make(map[peer.ID][]peer.ID)
	for member := range m.cfg.Members() {
		wanted[member] = publishers
	}
	others := m.survey(ctx, wanted).Members
	hasAskedAll = len(others) == len(wanted)

	ranges := make(map[peer.ID][]store.CopyRange) // by source
	for _, publisher := range publishers {
		isComplete := true
		for _, id := range slices.SortedFunc(maps.Keys(own[publisher].Segments), segment.ID.Compare) {
			needs := own[publisher].Segments[id].Needs
			source, have := bestSource(others, publisher, id, needs)
			if through := min(have, needs); through > 0 {
				s := store.CopySegment{Publisher: publisher, ID: id}
				ranges[source] = append(ranges[source], store.CopyRange{Segment: s, Through: through})
			}
			isComplete = isComplete && have >= needs
		}
		if !isComplete {
			left = append(left, publisher)
		}
	}
	for source, wanted := range ranges {
		if failure := m.cfg.Store.Copies.Restore(ctx, remoteSource{m: m, url: m.routeTo(source)}, wanted, spans); failure != nil {
			err = errors.Join(err, fmt.Errorf("fetch them from %s: %w", source, failure))
		}
	}
	return left, hasAskedAll, err
}

// bestSource returns the member that has most of the needed items of a segment, and how far it has them. It prefers an undamaged one.
func bestSource(members []placement.Member, publisher peer.ID, id segment.ID, needs uint32) (source peer.ID, have uint32) {
	for _, m := range members {
		if n := min(m.Reports[publisher].Segments[id].Have, needs); n > have || n == have && !m.IsDamaged {
			source, have = m.ID, n
		}
	}
	return source, have
}

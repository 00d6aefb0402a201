package frontend

import (
	"context"
	"iter"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/fanout"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// LocalIndexer is an indexer that runs in the frontend's process.
//
// This is an implementation detail of Signpost.
type LocalIndexer struct {
	Finder find.Finder
	// URL returns the base URL under which the pool lists the indexer's find API.
	URL func() string
}

// localFinder reads the local indexer directly while that is the whole pool, and otherwise queries the pool.
type localFinder struct {
	selection.Native
	*fanout.Shared
	local selection.Selector[find.ProviderResult]
	f     *Frontend
}

// answers returns the Finder for the lookups of clients.
func (f *Frontend) answers() find.Finder {
	if f.cfg.Local == nil {
		return f.shared
	}
	return &localFinder{Shared: f.shared, local: find.SourceOf(f.cfg.Local.Finder), f: f}
}

func (l *localFinder) isWholePool() bool {
	members := l.f.asked.Load()
	return len(members.indexers) == 1 && len(members.lost) == 0 && !members.incomplete && members.indexers[0].Find == l.f.cfg.Local.URL()
}

// Find implements find.Finder.
func (l *localFinder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, l, mh)
}

// Select implements selection.Selector.
func (l *localFinder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	if l.isWholePool() {
		return l.local.Select(ctx, mh, q, yield)
	}
	return l.Shared.Select(ctx, mh, q, yield)
}

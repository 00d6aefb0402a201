package poolpolicy

import (
	"context"
	"iter"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// crowdedOut is listed in PartialError.Missing if an answer is truncated, and has only results of blocked providers.
const crowdedOut = "too-many-results"

// finder removes blocked providers from the answers of another Finder.
type finder struct {
	find.Finder
	source  selection.Source[find.ProviderResult, find.Batch]
	tracker *Tracker
}

// Finder returns a Finder that answers like f would if it did not know the blocked providers.
func (t *Tracker) Finder(f find.Finder) find.Finder {
	return &finder{Finder: f, source: find.SourceOf(f), tracker: t}
}

func (p *Policy) blocksResult(r find.ProviderResult) bool {
	return r.Provider != nil && p.Blocks(r.Provider.ID)
}

// Find implements find.Finder.
func (f *finder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, f, mh)
}

// CacheState implements selection.Cacheable.
func (f *finder) CacheState() selection.CacheState {
	state := f.source.CacheState()
	state.Policy = f.tracker.Current()
	return state
}

// Select implements selection.Selector.
func (f *finder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	p := f.tracker.Current()
	if len(p.blocks) == 0 {
		return f.source.Select(ctx, mh, q, yield)
	}
	var seen struct{ blocked, allowed bool }
	omitted, err := f.source.Select(ctx, mh, q, func(r find.ProviderResult) bool {
		if p.blocksResult(r) {
			seen.blocked = true
			return true
		}
		seen.allowed = true
		return yield(r)
	})
	if err == nil && omitted == selection.Truncated && seen.blocked && !seen.allowed && !q.AllOrNothing {
		err = &find.PartialError{Missing: []string{crowdedOut}}
	}
	return omitted, err
}

// FindBatch implements find.Batcher.
func (f *finder) FindBatch(ctx context.Context, keys []multihash.Multihash) (find.Batch, error) {
	return f.SelectBatch(ctx, keys, selection.Query{})
}

// SelectBatch implements selection.BatchSelector.
func (f *finder) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (find.Batch, error) {
	b, err := f.source.SelectBatch(ctx, keys, q)
	p := f.tracker.Current()
	kept := b.Results[:0]
	for _, r := range b.Results {
		r.ProviderResults = slices.DeleteFunc(r.ProviderResults, p.blocksResult)
		isSame := func(mh multihash.Multihash) bool { return string(mh) == string(r.Multihash) }
		switch {
		case len(r.ProviderResults) > 0:
			kept = append(kept, r)
		case len(b.Missing) > 0 || slices.ContainsFunc(b.Truncated, isSame):
			b.Unknown = append(b.Unknown, r.Multihash) // other providers may have the key
		}
	}
	b.Results = kept
	return b, err
}

// Provider implements find.Finder.
func (f *finder) Provider(ctx context.Context, id peer.ID) (*find.ProviderInfo, error) {
	if f.tracker.Current().Blocks(id) {
		return nil, find.ErrNotFound
	}
	return f.Finder.Provider(ctx, id)
}

// Providers implements find.Finder.
func (f *finder) Providers(ctx context.Context) ([]find.ProviderInfo, error) {
	all, err := f.Finder.Providers(ctx)
	p := f.tracker.Current()
	return slices.DeleteFunc(slices.Clone(all), func(info find.ProviderInfo) bool { return p.Blocks(info.AddrInfo.ID) }), err
}

package find

import (
	"context"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/selection"
)

// SourceOf adapts f to the lookup interface that Signpost's own components use. Other programs do not need it.
//
// Queries are passed only to Signpost's own Finders. Any other Finder, including a wrapper that embeds a Client, is
// called through Find and, if it is a [Batcher], through FindBatch.
//
// This is an implementation detail of Signpost.
func SourceOf(f Finder) selection.Source[ProviderResult, Batch] {
	if c, ok := f.(*Client); ok {
		f = clientSource{c}
	}
	s := &source{}
	s.batcher, _ = f.(Batcher)
	selector, ok := f.(selection.Selector[ProviderResult])
	if !ok {
		s.Selector = findSelector{f}
		return s
	}
	s.Selector = selector
	s.batchSelector, _ = f.(selection.BatchSelector[Batch])
	s.cacheable, _ = f.(selection.Cacheable)
	return s
}

// source implements selection.Source with the methods that a Finder has. Only Selector is always set.
type source struct {
	selection.Selector[ProviderResult]
	batchSelector selection.BatchSelector[Batch]
	batcher       Batcher
	cacheable     selection.Cacheable
}

// SelectBatch implements selection.BatchSelector. keys may contain duplicates, and the result is normalized as described
// at [Batch].
func (s *source) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (b Batch, err error) {
	keys = unique(keys)
	switch {
	case s.batchSelector != nil:
		b, err = s.batchSelector.SelectBatch(ctx, keys, q)
	case s.batcher != nil:
		b, err = s.batcher.FindBatch(ctx, keys)
	default:
		return selectIndividually(ctx, s.Selector, keys, q)
	}
	return b.orderedBy(keys), err
}

// CacheState implements selection.Cacheable.
func (s *source) CacheState() selection.CacheState {
	if s.cacheable == nil {
		return selection.CacheState{}
	}
	return s.cacheable.CacheState()
}

// findSelector implements selection.Selector with Find. It ignores the query and yields all results.
type findSelector struct{ finder Finder }

func (s findSelector) Select(
	ctx context.Context, mh multihash.Multihash, _ selection.Query, yield func(ProviderResult) bool,
) (selection.Omitted, error) {
	for r, err := range s.finder.Find(ctx, mh) {
		if err != nil || !yield(r) {
			return selection.Nothing, err
		}
	}
	return selection.Nothing, nil
}

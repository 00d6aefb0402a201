package find

import (
	"context"
	"errors"
	"slices"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/internal/content/selection"
)

// MaxBatch is the maximum number of keys in a batch.
const MaxBatch = 1000

// batchConcurrency is the number of concurrent lookups when the keys of a batch are looked up individually.
const batchConcurrency = 16

// tooManyResults is a pseudo backend name that is listed in Batch.Missing when a key's results exceed the size limit.
const tooManyResults = "too-many-results"

// Batch is the result of looking up several keys.
type Batch struct {
	// Results holds the results of the keys that were found, in request order.
	Results []MultihashResult
	// Unknown lists, in request order, the keys whose lookup was inconclusive: there were no results, but a backend
	// that might have some did not respond. A key that is not in Results, Unknown or Denied was not found.
	Unknown []multihash.Multihash
	// Denied lists the keys that a denylist blocks, in request order. They appear in neither Results nor Unknown.
	Denied []Denied
	// Missing is the sorted list of backends that did not respond. If it is not empty, Results may be incomplete even
	// if Unknown is empty.
	Missing []string
	// Truncated lists, in request order, the keys that have more results than Results holds.
	Truncated []multihash.Multihash
}

// Denied is a key that a denylist blocks, with the reason.
type Denied struct {
	Multihash multihash.Multihash
	Err       *DeniedError
}

// Batcher is implemented by Finders that can look up several keys in one operation. The caller passes at most MaxBatch
// distinct keys. An error applies to all keys. The lists in the returned Batch may be in any order, and a key may
// appear in more than one list; the function [FindBatch] normalizes them.
type Batcher interface {
	FindBatch(ctx context.Context, keys []multihash.Multihash) (Batch, error)
}

// FindBatch looks up several keys in f, in one call if f is a [Batcher] and individually otherwise. keys may contain
// duplicates.
func FindBatch(ctx context.Context, f Finder, keys []multihash.Multihash) (Batch, error) {
	return SourceOf(f).SelectBatch(ctx, keys, selection.Query{})
}

func unique(keys []multihash.Multihash) []multihash.Multihash {
	seen := make(map[string]bool, len(keys))
	var once []multihash.Multihash
	for _, mh := range keys {
		if !seen[string(mh)] {
			seen[string(mh)] = true
			once = append(once, mh)
		}
	}
	return once
}

// selectIndividually implements SelectBatch with one lookup per key. Keys whose results do not fit in the shared size
// budget are reported as unknown, so that the client can look them up separately.
func selectIndividually(
	ctx context.Context, s selection.Selector[ProviderResult], keys []multihash.Multihash, q selection.Query,
) (Batch, error) {
	found, open, denied := make([][]ProviderResult, len(keys)), make([]bool, len(keys)), make([]*DeniedError, len(keys))
	missing := make([][]string, len(keys))
	truncated := make([]bool, len(keys))
	var budget Budget
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(batchConcurrency)
	for n, mh := range keys {
		g.Go(func() error {
			var results []ProviderResult
			full := false
			omitted, err := s.Select(ctx, mh, q, func(r ProviderResult) bool {
				results = append(results, r)
				full = !budget.Take(&r)
				return !full
			})
			truncated[n] = omitted == selection.Truncated
			var partial *PartialError
			switch {
			case full:
				results, open[n], missing[n] = nil, true, []string{tooManyResults}
			case errors.As(err, &partial):
				open[n], missing[n] = true, partial.Missing
			case err != nil && !errors.As(err, &denied[n]):
				return err
			}
			found[n] = results
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return Batch{}, err
	}
	b := NewBatch(keys, found, open, denied, slices.Concat(missing...))
	for n, mh := range keys {
		if truncated[n] {
			b.Truncated = append(b.Truncated, mh)
		}
	}
	return b, nil
}

// orderedBy returns a copy of the batch with at most one entry per key, in the same order as the given keys. The keys
// must be distinct.
func (b Batch) orderedBy(keys []multihash.Multihash) Batch {
	index := make(map[string]int, len(keys))
	for n, mh := range keys {
		index[string(mh)] = n
	}
	found, open, denied := make([][]ProviderResult, len(keys)), make([]bool, len(keys)), make([]*DeniedError, len(keys))
	for _, r := range b.Results {
		if n, asked := index[string(r.Multihash)]; asked {
			found[n] = append(found[n], r.ProviderResults...)
		}
	}
	for _, mh := range b.Unknown {
		if n, asked := index[string(mh)]; asked {
			open[n] = true
		}
	}
	for _, d := range b.Denied {
		if n, asked := index[string(d.Multihash)]; asked {
			denied[n] = d.Err
		}
	}
	ordered := NewBatch(keys, found, open, denied, b.Missing)
	if len(b.Truncated) > 0 {
		truncated := keySet(b.Truncated)
		ordered.Truncated = slices.DeleteFunc(slices.Clone(keys), func(mh multihash.Multihash) bool { return !truncated[string(mh)] })
	}
	return ordered
}

func keySet(keys []multihash.Multihash) map[string]bool {
	set := make(map[string]bool, len(keys))
	for _, mh := range keys {
		set[string(mh)] = true
	}
	return set
}

// NewBatch assembles a Batch from slices that have one element per key:
//
//   - found[i] holds the results of keys[i];
//   - open[i] is true if a backend that may have more results did not respond;
//   - denied[i] is the denial of keys[i], or nil.
//
// A denial of the key itself is always reported. A denial of a provider or context is reported only if found[i] is
// empty and open[i] is false.
//
// This is an implementation detail of Signpost.
func NewBatch(keys []multihash.Multihash, found [][]ProviderResult, open []bool, denied []*DeniedError, missing []string) Batch {
	b := Batch{}
	for n, mh := range keys {
		d := denied[n]
		evidence := selection.Evidence{
			HasResults:    len(found[n]) > 0,
			Partial:       open[n],
			KeyDenied:     d != nil && d.Whole(),
			RecordsDenied: d != nil && !d.Whole(),
		}
		switch evidence.Outcome() {
		case selection.Denied:
			b.Denied = append(b.Denied, Denied{mh, d})
		case selection.Found:
			b.Results = append(b.Results, MultihashResult{Multihash: mh, ProviderResults: found[n]})
		case selection.Inconclusive:
			b.Unknown = append(b.Unknown, mh)
		}
	}
	slices.Sort(missing)
	b.Missing = slices.Compact(missing)
	return b
}

package fallback

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/selection"
)

// batchConcurrency limits the concurrent requests of one batch. It leaves some of maxConcurrent to other lookups.
const batchConcurrency = maxConcurrent * 3 / 4

// SelectBatch implements selection.BatchSelector. It asks the other index for each key separately, because storetheindex and indexstar
// do not support batches. Keys for which the time runs out are reported as unknown.
func (f *finder) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (find.Batch, error) {
	b, err := f.local.SelectBatch(ctx, keys, q)
	if err != nil || !f.appliesTo(&q) {
		return b, err
	}
	missed, hits := missedKeys(b, keys, &q)
	f.fallback.stats.localHits.Add(hits)
	if len(missed) == 0 {
		return b, nil
	}

	ctx, cancel := context.WithTimeoutCause(ctx, maxWait, errSlow)
	defer cancel()
	var mu sync.Mutex // guards b
	var budget find.Budget
	var g errgroup.Group
	g.SetLimit(batchConcurrency)
	for _, mh := range missed {
		g.Go(func() error {
			results, omitted, err := f.collectRemote(ctx, mh, q, &budget)
			mu.Lock()
			defer mu.Unlock()
			// A key may be in several lists, because find.SourceOf normalizes the batch.
			b.Results = append(b.Results, find.MultihashResult{Multihash: mh, ProviderResults: results})
			if denied, ok := errors.AsType[*find.DeniedError](err); ok {
				b.Denied = append(b.Denied, find.Denied{Multihash: mh, Err: denied})
			} else if err != nil {
				b.Unknown = append(b.Unknown, mh)
				b.Missing = append(b.Missing, selection.FallbackBackend)
			} else if omitted == selection.Truncated {
				b.Truncated = append(b.Truncated, mh)
			}
			return nil
		})
	}
	_ = g.Wait() // no function returns an error
	return b, nil
}

// missedKeys returns the keys for which the local batch has neither a matching result nor a denial, and the number of keys that it found.
func missedKeys(b find.Batch, keys []multihash.Multihash, q *selection.Query) (missed []multihash.Multihash, hits uint64) {
	answered := make(map[string]bool, len(b.Results))
	for _, found := range b.Results {
		if slices.ContainsFunc(found.ProviderResults, func(r find.ProviderResult) bool { return q.Wants(r.Item()) }) {
			answered[string(found.Multihash)] = true
			hits++
		}
	}
	for _, denied := range b.Denied {
		answered[string(denied.Multihash)] = true
	}
	for _, mh := range b.Truncated { // the caller looks these up again
		answered[string(mh)] = true
	}
	for _, mh := range keys {
		if !answered[string(mh)] {
			missed = append(missed, mh)
		}
	}
	return missed, hits
}

// collectRemote returns the results of the other index that q selects. It fails if they exceed the budget.
func (f *finder) collectRemote(
	ctx context.Context, mh multihash.Multihash, q selection.Query, budget *find.Budget,
) ([]find.ProviderResult, selection.Omitted, error) {
	var results []find.ProviderResult
	omitted, err := f.remote.Select(ctx, mh, q, func(r find.ProviderResult) bool {
		results = append(results, r)
		return true
	})
	results, cut := selection.Choose(results, q)
	for i := range results {
		if !budget.Take(&results[i]) {
			return nil, selection.Nothing, errUnavailable
		}
	}
	if len(results) > 0 {
		f.fallback.stats.remoteHits.Add(1)
	}
	return results, max(omitted, cut), err
}

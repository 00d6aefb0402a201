package fallback

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// SelectBatch implements selection.BatchSelector. It asks the other index for each key separately, because storetheindex and indexstar
// do not support batches. Keys for which the time runs out are reported as unknown.
func (f *finder) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (find.Batch, error) {
	b, err := f.local.SelectBatch(ctx, keys, q)
	if err == nil && f.fallback.isIncomplete() {
		return markMisses(b, keys, &q), nil
	}
	if err != nil || !f.appliesTo(&q) {
		return b, err
	}
	questions := f.questionsFor(b, keys, &q)
	var mu sync.Mutex // guards b
	var budget find.Budget
	var requests sync.WaitGroup
	for _, asked := range questions {
		requests.Go(func() {
			results, omitted, err := f.collectRemote(ctx, asked, q, &budget)
			mu.Lock()
			defer mu.Unlock()
			// A key may be in several lists, because find.SourceOf normalizes the batch.
			b.Results = append(b.Results, find.MultihashResult{Multihash: asked.key, ProviderResults: results})
			switch denied, isDenied := errors.AsType[*find.DeniedError](err); {
			case isDenied && asked.isHit():
			case isDenied:
				b.Denied = append(b.Denied, find.Denied{Multihash: asked.key, Err: denied})
			case err != nil:
				b.Unknown = append(b.Unknown, asked.key)
				b.Missing = append(b.Missing, selection.FallbackBackend)
			case omitted == selection.Truncated:
				b.Truncated = append(b.Truncated, asked.key)
			}
		})
	}
	requests.Wait()
	return b, nil
}

// question is a key of a batch that is sent to the other index.
type question struct {
	key   multihash.Multihash
	local []find.ProviderResult // empty unless one of them matches the query
}

func (q question) isHit() bool { return len(q.local) > 0 }

// questionsFor returns the keys that the other index is asked for, given the local batch. It counts the local hits.
func (f *finder) questionsFor(b find.Batch, keys []multihash.Multihash, q *selection.Query) (questions []question) {
	hits := make(map[string][]find.ProviderResult, len(b.Results))
	for _, found := range b.Results {
		if slices.ContainsFunc(found.ProviderResults, func(r find.ProviderResult) bool { return q.Wants(r.Item()) }) {
			hits[string(found.Multihash)] = found.ProviderResults
		}
	}
	f.fallback.stats.localHits.Add(uint64(len(hits)))
	final := make(map[string]bool)
	for _, denied := range b.Denied {
		final[string(denied.Multihash)] = !f.mayContinue(denied.Err)
	}
	for _, mh := range b.Truncated { // the caller looks these up again
		final[string(mh)] = true
	}
	merges := f.merges()
	for _, mh := range keys {
		if asked := (question{mh, hits[string(mh)]}); !final[string(mh)] && (merges || !asked.isHit()) {
			questions = append(questions, asked)
		}
	}
	return questions
}

// collectRemote returns the new results of the other index that q selects. It fails if they exceed the budget.
func (f *finder) collectRemote(
	ctx context.Context, asked question, q selection.Query, budget *find.Budget,
) ([]find.ProviderResult, selection.Omitted, error) {
	var results []find.ProviderResult
	collect := withoutDuplicates(q, func(r find.ProviderResult) bool {
		results = append(results, r)
		return true
	})
	remote := f.forMisses
	if asked.isHit() {
		remote = f.forHits
		for _, r := range asked.local {
			collect(r)
		}
		results = nil // the batch has them already
	}
	omitted, err := remote.Select(ctx, asked.key, q, collect)
	results, cut := selection.Choose(results, q)
	for i := range results {
		if !budget.Take(&results[i]) {
			return nil, selection.Nothing, errUnavailable
		}
	}
	if len(results) > 0 && !asked.isHit() {
		f.fallback.stats.remoteHits.Add(1)
	}
	return results, max(omitted, cut), err
}

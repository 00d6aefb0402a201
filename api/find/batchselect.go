package find

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/answer"
)

const (
	// batchFirstLimit is the number of records per key that the first pass of a batch requests. With this limit, even a
	// full batch of keys with many records stays within maxResults.
	batchFirstLimit = 64
	// batchRefetchTimeout limits the time that a batch spends on fetching the remaining records of keys that the first
	// pass truncated.
	batchRefetchTimeout = 5 * time.Second
)

// selectBatch looks up keys and applies q to each.
//
// It first asks for a few records of every key, so that popular keys cannot crowd out the others. It then looks up the
// truncated keys individually, for as long as time and the size of the response allow.
func (h *handler) selectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (Batch, error) {
	keys = unique(keys)
	received := q
	if q.Seed == 0 {
		q.Seed = answer.NewSeed()
	}
	first := selection.Query{Limit: batchFirstLimit, Provider: q.Provider, Seed: q.Seed, LocalOnly: q.LocalOnly}
	b, err := h.source.SelectBatch(ctx, keys, first)
	if err != nil {
		return Batch{}, err
	}

	incomplete := keySet(b.Truncated)
	var budget Budget
	total := 0
	fits := func(results []ProviderResult) bool {
		for i := range results {
			total++
			if !budget.Take(&results[i]) || total > maxResults {
				return false
			}
		}
		return true
	}
	found := make(map[string][]ProviderResult, len(b.Results))
	truncated := keySet(b.Truncated)
	for _, r := range b.Results {
		if h.cfg.Frontend {
			r.ProviderResults = Merge(r.ProviderResults)
		}
		own := q
		own.Unranked = h.answers.KeepsOrder(&q, len(r.ProviderResults))
		chosen, omitted := selection.Choose(r.ProviderResults, own)
		if !fits(chosen) && len(chosen) > batchFirstLimit {
			chosen = chosen[:batchFirstLimit]
			omitted = selection.Truncated
		}
		found[string(r.Multihash)] = chosen
		if omitted == selection.Truncated {
			truncated[string(r.Multihash)] = true
		}
		// The key has as many results as the query allows, so an indexer need not look it up again. A frontend must
		// still do so, because only the lookup of a single key checks for outdated records.
		if !h.cfg.Frontend && len(chosen) == q.Max() {
			delete(incomplete, string(r.Multihash))
		}
	}
	if len(incomplete) > 0 {
		ctx, cancel := context.WithTimeout(ctx, batchRefetchTimeout)
		defer cancel()
		for _, mh := range b.Truncated {
			if !incomplete[string(mh)] {
				continue
			}
			all := h.answers.Collect(ctx, mh, received)
			if denied, ok := errors.AsType[*DeniedError](all.Err); ok {
				b.Denied = append(b.Denied, Denied{mh, denied})
				all.Results = nil
			} else if partial, ok := errors.AsType[*PartialError](all.Err); ok && len(all.Results) > 0 && ctx.Err() == nil {
				b.Missing = append(b.Missing, partial.Missing...)
			} else if all.Err != nil {
				break
			}
			if !fits(all.Results) {
				break
			}
			found[string(mh)] = all.Results
			truncated[string(mh)] = all.Omitted == selection.Truncated
		}
	}

	// The query may have filtered out all results of a key. If other results were unavailable or truncated, some of
	// those might have matched, so report the key as unknown instead of as a miss.
	partial := make(map[string]bool)
	if len(b.Missing) > 0 {
		for _, r := range b.Results {
			partial[string(r.Multihash)] = true
		}
	}
	b.Results = nil
	b.Truncated = nil
	for _, mh := range keys {
		results := found[string(mh)]
		evidence := selection.Evidence{HasResults: len(results) > 0, Partial: partial[string(mh)], Truncated: truncated[string(mh)]}
		switch evidence.Outcome() {
		case selection.Found:
			b.Results = append(b.Results, MultihashResult{mh, results})
			if evidence.Truncated {
				b.Truncated = append(b.Truncated, mh)
			}
		case selection.Inconclusive:
			b.Unknown = append(b.Unknown, mh)
			if evidence.Truncated {
				b.Missing = append(slices.Clip(b.Missing), tooManyResults)
			}
		}
	}
	return b.orderedBy(keys), nil
}

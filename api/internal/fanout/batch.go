package fanout

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// timeoutPerKey is the extra time per key that is added to the timeout of a batch. Large batches need it because a
// server without batch support is queried for only a few keys at a time.
const timeoutPerKey = 4 * time.Millisecond

var _ find.Batcher = (*Finder)(nil)

// FindBatch sends one request to each backend, with all keys that the backend may have. The outcome for each key is the
// same as with Find, except that results from several backends are not deduplicated.
func (f *Finder) FindBatch(ctx context.Context, keys []multihash.Multihash) (find.Batch, error) {
	return f.SelectBatch(ctx, keys, selection.Query{})
}

// SelectBatch is like FindBatch, but passes a query to the backends. Signpost's own components use it.
func (f *Finder) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (find.Batch, error) {
	admitted, ok := f.queue.enter(ctx)
	if !ok {
		return find.Batch{Unknown: keys, Missing: []string{selection.Overloaded}}, context.Cause(ctx)
	}
	defer admitted.leave()
	known := f.links.Load()
	rt := known.router.Load()
	if len(known.all) == 0 {
		return find.Batch{Unknown: keys, Missing: []string{noBackends}}, nil
	}
	routes := rt.currentRoutes()
	if len(keys) > 0 && len(routes.reserves) > 0 {
		b, err := f.selectBatch(ctx, known, rt, keys, q, routes.reserveFor(keys[len(keys)-1]), true)
		if err != nil || len(b.Unknown) == 0 {
			return b, err
		}
		f.metrics.hedged.Inc()
	}
	if len(routes.stale) > 0 {
		b, err := f.selectBatch(ctx, known, rt, keys, q, routes.stale, false)
		if err != nil || len(b.Missing) == 0 {
			return b, err
		}
	}
	return f.selectBatch(ctx, known, rt, keys, q, nil, false)
}

// selectBatch is SelectBatch without the omitted backends, which are either a reserve or stale.
func (f *Finder) selectBatch(
	ctx context.Context, known *links, rt *router, keys []multihash.Multihash, q selection.Query, omit []string, isReserve bool,
) (find.Batch, error) {
	index, parts := make(map[string]int, len(keys)), make(map[*link][]multihash.Multihash)
	unresponsive := make([][]string, len(keys))
	for n, mh := range keys {
		index[string(mh)] = n
		var candidates []*link
		candidates, unresponsive[n] = without(f.candidates(known, mh), omit)
		if isReserve {
			unresponsive[n] = slices.Clone(omit) // the verdict on the whole reserve is already known
		}
		for _, l := range candidates {
			parts[l] = append(parts[l], mh)
		}
	}
	asked, answers, missing := f.askParts(ctx, parts, q, min(f.adaptiveTimeout()+time.Duration(len(keys))*timeoutPerKey, f.timeout))
	if ctx.Err() != nil {
		return find.Batch{}, context.Cause(ctx)
	}
	found, denials := make([][]find.ProviderResult, len(keys)), make([]denial, len(keys))
	suspects := make(map[int][]suspect) // by the index of the key
	var truncated []multihash.Multihash
	for i, b := range answers {
		if b == nil {
			rt.avoid(asked[i])
			b = &find.Batch{Unknown: parts[asked[i]]}
		}
		truncated = append(truncated, b.Truncated...)
		for _, r := range b.Results {
			n := index[string(r.Multihash)]
			for _, result := range r.ProviderResults {
				if replica := distrustedSource(rt.Coverage, asked[i].Name, &result); replica != nil {
					suspects[n] = append(suspects[n], suspect{asked[i].Name, result, replica})
				} else {
					found[n] = append(found[n], result)
				}
			}
		}
		for _, mh := range b.Unknown {
			n := index[string(mh)]
			unresponsive[n] = append(unresponsive[n], asked[i].Name)
		}
		for _, d := range b.Denied {
			denials[index[string(d.Multihash)]].add(asked[i].Name, d.Err)
		}
	}
	partial, denied, now := make([]bool, len(keys)), make([]*find.DeniedError, len(keys)), time.Now()
	for n, mh := range keys {
		slices.Sort(unresponsive[n])
		if suspects[n] != nil {
			failed := slices.DeleteFunc(slices.Clone(unresponsive[n]), func(name string) bool { return slices.Contains(omit, name) })
			isTruncated := slices.ContainsFunc(truncated, func(key multihash.Multihash) bool { return slices.Equal(key, mh) })
			needed, unconfirmed := resolveSuspects(&q, suspects[n], found[n], failed, isTruncated)
			found[n] = append(found[n], needed...)
			missing = append(missing, unconfirmed...)
			unresponsive[n] = tracker.SortedUnion(unresponsive[n], unconfirmed)
		}
		partial[n], denied[n] = !rt.CompleteWithout(unresponsive[n], now), denials[n].err
		if !partial[n] && denied[n] == nil && len(found[n]) == 0 {
			found[n] = f.spotCheck(ctx, mh)
		}
	}
	if !slices.Contains(partial, true) {
		missing = nil
	} else if len(missing) == 0 {
		missing = slices.Clone(omit) // no request has failed, but the other backends can no longer replace these
	}
	slices.Sort(missing)
	all := find.NewBatch(keys, found, partial, denied, slices.Compact(missing))
	all.Truncated = truncated
	return all, nil
}

// askParts queries the backends concurrently, each for its own keys. answers[i] is the response of the backend
// asked[i], or nil if that backend failed.
func (f *Finder) askParts(
	ctx context.Context, parts map[*link][]multihash.Multihash, q selection.Query, within time.Duration,
) (asked []*link, answers []*find.Batch, missing []string) {
	asked = slices.Collect(maps.Keys(parts))
	answers, missing = scatter(ctx, &f.meter, asked, within, func(ctx context.Context, l *link) (*find.Batch, error) {
		b, err := l.source.SelectBatch(ctx, parts[l], q)
		if err == nil && len(b.Missing) > 0 {
			err = &find.PartialError{Missing: b.Missing}
		}
		return &b, err
	})
	return asked, answers, missing
}

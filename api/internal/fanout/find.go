package fanout

import (
	"context"
	"iter"
	"slices"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// Find yields the results of all backends in order of arrival, without duplicates. A *find.PartialError follows if a
// backend failed or did not finish within the timeout. A *find.DeniedError follows if a backend denies the multihash,
// or if the backends deny all results. The results may come from the cache (Config.CacheFor).
func (f *Finder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, f, mh)
}

// Select is like Find, but passes a query to the backends and reports what they omitted. Signpost's own components use
// it.
func (f *Finder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	known := f.links.Load()
	if len(known.all) == 1 && known.all[0].isLocal() {
		return f.selectAlone(ctx, known.all[0], mh, q, yield)
	}
	if local := known.router.Load().currentRoutes().local; local != nil {
		read, err := f.readLocally(ctx, local, mh)
		if err != nil {
			return selection.Nothing, err
		}
		if read != nil {
			return read.Select(ctx, mh, q, yield)
		}
	}
	answers := f.answers.Load()
	if cached := answers.get(mh); cached != nil && !q.Fresh {
		f.metrics.again.WithLabelValues("kept").Inc()
		yieldAll(cached, yield)
		return selection.Nothing, nil
	}
	admitted, ok := f.queue.enter(ctx)
	if !ok {
		return selection.Nothing, overloadError(ctx)
	}
	defer admitted.leave()
	toCache, omitted, err := f.find(ctx, mh, q, func(r find.ProviderResult) bool {
		admitted.leave() // a slow consumer must not keep other lookups waiting
		return yield(r)
	})
	if len(toCache) > 0 && len(toCache) <= maxCachedResults && omitted == selection.Nothing && err == nil {
		answers.add(mh, toCache)
	}
	return omitted, err
}

// CacheState tells Signpost's HTTP handlers for how long they may reuse answers that are too large for the Finder's own
// cache.
func (f *Finder) CacheState() selection.CacheState {
	answers := f.answers.Load()
	return selection.CacheState{For: answers.keepFor, Pool: answers}
}

// yieldAll yields results until yield returns false. It reports whether yield accepted all of them.
func yieldAll(results []find.ProviderResult, yield func(find.ProviderResult) bool) bool {
	for _, r := range results {
		if !yield(r) {
			return false
		}
	}
	return true
}

// find queries the backends and yields their results. If yield accepts them all, find also returns the results for
// caching. It returns at most one more than maxCachedResults, so that the caller can tell whether the answer is too
// large to cache.
func (f *Finder) find(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (toCache []find.ProviderResult, omitted selection.Omitted, err error) {
	known := f.links.Load()
	if len(known.all) == 0 {
		return nil, selection.Nothing, &find.PartialError{Missing: []string{noBackends}}
	}
	rt := known.router.Load()
	routes := rt.currentRoutes()
	asked, skipped := without(f.candidates(known, mh), routes.stale)
	if len(asked) == 0 { // the fast path for nearly all misses
		yieldAll(f.spotCheck(ctx, mh), yield)
		return nil, selection.Nothing, nil
	}
	asked, first := reserveLast(asked, routes.reserveFor(mh))
	g := newGathering(ctx, &f.meter, q, rt, asked, first, skipped)
	var seen map[fingerprint]struct{} // nil with a single backend, because one backend returns no duplicates
	if len(asked)+len(skipped) > 1 {
		seen = make(map[fingerprint]struct{})
	}
	give := func(r find.ProviderResult) bool {
		if g.denial.deniesKey() {
			return true
		}
		if seen != nil {
			key := fingerprintOf(&r)
			if _, dup := seen[key]; dup {
				return true
			}
			seen[key] = struct{}{}
		}
		if len(toCache) <= maxCachedResults {
			toCache = append(toCache, r)
		}
		return yield(r)
	}
	if !g.queryAll(mh, give) {
		return nil, selection.Nothing, nil
	}
	needed := g.resolveSuspects()
	if len(skipped) > 0 && !g.isComplete() && ctx.Err() == nil {
		// Another backend has just failed or restarted, or has returned a suspect result, so the stale ones are needed after all.
		asked, skipped = f.candidates(known, mh), nil
		g = newGathering(ctx, &f.meter, q, rt, asked, len(asked), nil)
		if !g.queryAll(mh, give) {
			return nil, selection.Nothing, nil
		}
		needed = g.resolveSuspects()
	}
	if !yieldAll(needed, give) || !yieldAll(g.newerVersions(ctx, mh), give) {
		return nil, selection.Nothing, nil
	}
	for _, o := range g.omitted {
		omitted = max(omitted, o)
	}
	evidence := selection.Evidence{
		HasResults:    len(toCache) > 0,
		Partial:       !g.isComplete(),
		Truncated:     omitted == selection.Truncated,
		KeyDenied:     g.denial.deniesKey(),
		RecordsDenied: g.denial.deniesRecords(),
	}
	outcome := evidence.Outcome()
	switch {
	case outcome == selection.Denied:
		err = g.denial.err
	case evidence.Partial:
		err = partialError(ctx, slices.Concat(g.unconfirmed, skipped, missingOf(asked, g.errs)))
	case outcome == selection.NotFound && omitted == selection.Nothing:
		if !yieldAll(f.spotCheck(ctx, mh), give) {
			return nil, selection.Nothing, nil
		}
	}
	return toCache, omitted, err
}

// candidates returns the backends whose filters do not exclude mh.
func (f *Finder) candidates(links *links, mh multihash.Multihash) []*link {
	if f.filters == nil {
		return links.all
	}
	key := f.filters.Key(mh)
	asked, ok := f.candidatesFromLooker(links, key)
	if !ok {
		for _, l := range links.all {
			if l.filter == nil || !l.filter.Lacks(key) {
				asked = append(asked, l)
			}
		}
	}
	f.metrics.spared.Add(float64(max(len(links.all)-len(asked), 0)))
	return asked
}

// candidatesFromLooker returns the backends that may have the key, by testing all filters in one operation (see
// Looker). If ok is false, the caller must test each filter separately.
func (f *Finder) candidatesFromLooker(links *links, key uint64) (asked []*link, ok bool) {
	looker, ok := f.filters.(Looker)
	if !ok {
		return nil, false
	}
	may, ok := looker.Look(key)
	if !ok {
		return nil, false
	}
	asked = slices.Clone(links.plain)
	for _, filter := range may {
		l := links.by[filter]
		if l == nil { // the backends are being replaced
			return nil, false
		}
		asked = append(asked, l)
	}
	return asked, true
}

// spotCheck returns the results for mh that the filters have wrongly excluded, for a sample of its calls.
func (f *Finder) spotCheck(ctx context.Context, mh multihash.Multihash) []find.ProviderResult {
	return f.spotChecks.sample(ctx, f.links.Load().all, mh)
}

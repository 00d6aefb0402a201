package deny

import (
	"context"
	"iter"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// finder applies a denylist to a Finder.
type finder struct {
	find.Finder
	source        selection.Source[find.ProviderResult, find.Batch] // Finder, adapted for lookups
	list          *List
	denyProviders bool
}

// Finder returns a Finder that wraps f and removes what the list denies. Its Providers and Stats methods are not
// filtered.
//
// If denyProviders is true, the Provider method also rejects denied providers. Indexers pass false, because an indexer
// that takes over a publisher needs the provider records during the handoff.
func (l *List) Finder(f find.Finder, denyProviders bool) find.Finder {
	if l == nil {
		return f
	}
	return &finder{Finder: f, source: find.SourceOf(f), list: l, denyProviders: denyProviders}
}

// Find implements find.Finder. It does not query the underlying Finder for a denied key.
func (f *finder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	if f.list.now.Load().len() == 0 {
		return f.Finder.Find(ctx, mh)
	}
	return selection.All(ctx, f, mh)
}

// CacheState implements selection.Cacheable. A change of the list invalidates all cached answers.
func (f *finder) CacheState() selection.CacheState {
	state := f.source.CacheState()
	state.Denylist = f.list.now.Load()
	return state
}

// Select implements selection.Selector.
func (f *finder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	s := f.list.now.Load()
	if s.len() == 0 {
		return f.source.Select(ctx, mh, q, yield)
	}
	if m := s.matchKey(mh); m != nil {
		f.list.recordDenial(m)
		return selection.Nothing, m.err()
	}
	l := &lookup{finder: f, set: s, mh: mh, yield: yield}
	omitted, err := l.run(ctx, q)
	truncated := omitted == selection.Truncated
	if err != nil || l.first == nil || q.AllOrNothing && truncated {
		return omitted, err
	}
	evidence := selection.Evidence{HasResults: l.yielded, Truncated: truncated, RecordsDenied: true}
	switch evidence.Outcome() {
	case selection.Inconclusive:
		return omitted, &find.PartialError{Missing: []string{tooManyResults}}
	case selection.Denied:
		f.list.recordDenial(l.first)
		return omitted, l.first.err()
	}
	return omitted, nil
}

// FindBatch implements find.Batcher.
func (f *finder) FindBatch(ctx context.Context, keys []multihash.Multihash) (find.Batch, error) {
	return f.SelectBatch(ctx, keys, selection.Query{})
}

// SelectBatch looks up the keys that are not denied, and filters their results.
func (f *finder) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (b find.Batch, err error) {
	s := f.list.now.Load()
	var ask []multihash.Multihash
	var denied []find.Denied
	deny := func(mh multihash.Multihash, m *match) {
		f.list.recordDenial(m)
		denied = append(denied, find.Denied{Multihash: mh, Err: m.err()})
	}
	for _, mh := range keys {
		if m := s.matchKey(mh); m != nil {
			deny(mh, m)
		} else {
			ask = append(ask, mh)
		}
	}
	if len(ask) > 0 {
		b, err = f.source.SelectBatch(ctx, ask, q)
	}
	for n := range b.Results {
		r, first := &b.Results[n], (*match)(nil)
		r.ProviderResults = slices.DeleteFunc(r.ProviderResults,
			func(r find.ProviderResult) bool { return f.list.deniesResult(s, &r, &first) })
		if first == nil {
			continue
		}
		same := func(mh multihash.Multihash) bool { return string(mh) == string(r.Multihash) }
		truncated := slices.ContainsFunc(b.Truncated, same)
		if truncated && q.Limit != 0 {
			// Denied records may have used up the limit and crowded out allowed ones. It is safe to drop the results,
			// because the caller looks up each truncated key again.
			r.ProviderResults = nil
			continue
		}
		evidence := selection.Evidence{
			HasResults:    len(r.ProviderResults) > 0,
			Partial:       len(b.Missing) > 0,
			Truncated:     truncated,
			RecordsDenied: true,
		}
		switch evidence.Outcome() {
		case selection.Inconclusive:
			b.Unknown = append(b.Unknown, r.Multihash)
		case selection.Denied:
			deny(r.Multihash, first)
		}
	}
	b.Denied = append(b.Denied, denied...)
	return b, err
}

// deniesResult reports whether the denylist s denies the result r. If so, it counts the result in the metrics. It also
// stores the matching entry in *first, unless *first already holds a match that sorts earlier (see match.sortsBefore).
func (l *List) deniesResult(s *set, r *find.ProviderResult, first **match) bool {
	m := s.matchResult(r)
	if m == nil {
		return false
	}
	l.metrics.leftOut.WithLabelValues(string(kindNames[m.kind])).Inc()
	if *first == nil || m.sortsBefore(*first) {
		*first = m
	}
	return true
}

// Provider implements find.Finder. If f.denyProviders is set, it returns a *find.DeniedError for a denied provider.
func (f *finder) Provider(ctx context.Context, id peer.ID) (*find.ProviderInfo, error) {
	if f.denyProviders {
		if m := f.list.now.Load().matchProvider(id); m != nil {
			f.list.recordDenial(m)
			return nil, m.err()
		}
	}
	return f.Finder.Provider(ctx, id)
}

// Denies reports whether the list denies all content of a provider, and whether it has entries that may deny some.
func (f *finder) Denies(provider peer.ID) (all, maybeSome bool) {
	s := f.list.now.Load()
	return s.matchProvider(provider) != nil, s.len() > len(s.entries[ofProvider])
}

// recordDenial counts a denied lookup. It also logs the lookup, unless the limit of maxLoggedDenials log lines per
// minute has been reached.
func (l *List) recordDenial(m *match) {
	l.metrics.denied.WithLabelValues(string(kindNames[m.kind])).Inc()
	if l.deniedCount.Add(1) <= maxLoggedDenials {
		l.log.Info("lookup denied", "kind", kindNames[m.kind], "denied", m.text, "reason", m.reason)
	}
}

// maxLoggedDenials is the maximum number of denied lookups logged per minute, so that clients cannot flood the log.
const maxLoggedDenials = 10

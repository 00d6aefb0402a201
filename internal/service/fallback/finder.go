package fallback

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/selection"
)

// errUnavailable is what clients learn about any failure of the other index. The health condition has the cause.
var errUnavailable = &find.PartialError{Missing: []string{selection.FallbackBackend}}

// finder answers lookups from the local index, and then from the other one.
type finder struct {
	selection.Native
	find.Finder
	fallback *Fallback
	local    selection.Source[find.ProviderResult, find.Batch]
	remote   selection.Selector[find.ProviderResult]
}

// Finder returns a Finder that asks the other index if local has no result. local must already apply the policy and the denylist. The
// methods Providers, Provider and Stats describe only the local index.
func (f *Fallback) Finder(local find.Finder) find.Finder {
	remote := f.cfg.Denylist.Finder(&remoteFinder{Finder: local, fallback: f}, false)
	return &finder{Finder: local, fallback: f, local: find.SourceOf(local), remote: find.SourceOf(remote)}
}

// Find implements find.Finder.
func (f *finder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, f, mh)
}

// CacheState implements selection.Cacheable.
func (f *finder) CacheState() selection.CacheState { return f.local.CacheState() }

func (f *finder) appliesTo(q *selection.Query) bool {
	return !q.LocalOnly && f.fallback.upstream.Load() != nil
}

// Select implements selection.Selector.
func (f *finder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	if !f.appliesTo(&q) {
		return f.local.Select(ctx, mh, q, yield)
	}
	local := observe(ctx, f.local, mh, q, yield)
	if local.found {
		f.fallback.stats.localHits.Add(1)
	}
	if local.found || local.stopped || local.omitted == selection.Truncated || !mayContinue(local.err) {
		return local.omitted, local.err
	}
	remote := observe(ctx, f.remote, mh, q, yield)
	if remote.found {
		f.fallback.stats.remoteHits.Add(1)
	}
	return max(local.omitted, remote.omitted), cmp.Or(local.err, remote.err)
}

// mayContinue reports whether the other index may be asked after a local lookup that found nothing and returned err. Any denial is
// final: it may come from the denylist of an indexer, which a frontend could not apply to the results of the other index.
func mayContinue(err error) bool {
	_, partial := errors.AsType[*find.PartialError](err)
	return err == nil || partial
}

// SelectPeer implements selection.PeerSelector.
func (f *finder) SelectPeer(ctx context.Context, id peer.ID, q selection.Query) (info *peer.AddrInfo, source string, err error) {
	local, err := f.Provider(ctx, id)
	if local != nil {
		return &local.AddrInfo, "", err
	}
	if errors.Is(err, find.ErrNotFound) {
		err = nil
	}
	if !f.appliesTo(&q) || !mayContinue(err) || !f.fallback.cfg.Allows(id) {
		return nil, "", err
	}
	_, remoteErr := f.fallback.selectRemote(ctx, key{id: string(id), isPeer: true}, func(r find.ProviderResult) bool {
		info, source = r.Provider, r.Source
		return true
	})
	return info, source, cmp.Or(err, remoteErr)
}

// remoteFinder adapts the other index to deny.List.Finder. Only its Select method is used.
type remoteFinder struct {
	selection.Native
	find.Finder
	fallback *Fallback
}

// Select implements selection.Selector.
func (f *remoteFinder) Select(
	ctx context.Context, mh multihash.Multihash, _ selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	return f.fallback.selectRemote(ctx, key{id: string(mh)}, yield)
}

// selectRemote yields the results of the other index that the policy allows. The cache holds unfiltered results, so a change of the
// policy or the denylist takes effect immediately.
func (f *Fallback) selectRemote(ctx context.Context, k key, yield func(find.ProviderResult) bool) (selection.Omitted, error) {
	u := f.upstream.Load()
	if u == nil {
		return selection.Nothing, nil
	}
	r := u.get(ctx, k)
	if r.denied != nil {
		return selection.Nothing, r.denied
	}
	for _, result := range r.results {
		if f.cfg.Allows(result.Provider.ID) && !yield(result) {
			break
		}
	}
	if r.err != nil {
		return r.omitted, errUnavailable
	}
	return r.omitted, nil
}

// observation is the outcome of a call of Select.
type observation struct {
	found   bool // a result matched the query
	stopped bool // the consumer wants no more results
	omitted selection.Omitted
	err     error
}

// observer passes results on to a consumer. Observers are pooled, because a closure would add allocations to every local hit.
type observer struct {
	observation
	query    selection.Query
	consumer func(find.ProviderResult) bool
	yield    func(find.ProviderResult) bool
}

var observers = sync.Pool{New: func() any {
	o := new(observer)
	o.yield = func(r find.ProviderResult) bool {
		o.found = o.found || o.query.Wants(r.Item())
		o.stopped = !o.consumer(r)
		return !o.stopped
	}
	return o
}}

// observe calls s.Select and returns its outcome.
func observe(
	ctx context.Context, s selection.Selector[find.ProviderResult], mh multihash.Multihash, q selection.Query,
	yield func(find.ProviderResult) bool,
) observation {
	o := observers.Get().(*observer)
	o.query, o.consumer = q, yield
	o.omitted, o.err = s.Select(ctx, mh, q, o.yield)
	result := o.observation
	*o = observer{yield: o.yield}
	observers.Put(o)
	return result
}

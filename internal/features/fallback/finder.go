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
	"github.com/signpost-index/signpost/internal/content/selection"
)

// errUnavailable is what clients learn about any failure of the other index. The health condition has the cause.
var errUnavailable = &find.PartialError{Missing: []string{selection.FallbackBackend}}

// finder answers lookups from the local index, and then from the other one.
type finder struct {
	find.Finder
	fallback *Fallback
	local    selection.Source[find.ProviderResult, find.Batch]
	// forMisses and forHits ask the other index.
	forMisses, forHits selection.Selector[find.ProviderResult]
}

// Finder returns a Finder that adds the results of the other index. local must already apply the policy and the denylist. The methods
// Providers, Provider and Stats describe only the local index.
func (f *Fallback) Finder(local find.Finder) find.Finder {
	remote := func(isHit bool) selection.Selector[find.ProviderResult] {
		return find.SourceOf(f.cfg.Denylist.Finder(&remoteFinder{Finder: local, fallback: f, isHit: isHit}, false))
	}
	return &finder{Finder: local, fallback: f, local: find.SourceOf(local), forMisses: remote(false), forHits: remote(true)}
}

// ForwardingNotice implements selection.Forwarder.
func (f *finder) ForwardingNotice() string {
	u := f.fallback.upstream.Load()
	switch {
	case u == nil:
		return ""
	case u.target.Merge:
		return "Lookups are also sent to another index, whose results are included."
	}
	return "Lookups that have no result here are sent to another index."
}

// Find implements find.Finder.
func (f *finder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, f, mh)
}

// CacheState implements selection.Cacheable.
func (f *finder) CacheState() selection.CacheState { return f.local.CacheState() }

func (f *finder) appliesTo(q *selection.Query) bool {
	return !q.LocalOnly && f.fallback.IsOn()
}

func (f *finder) merges() bool {
	u := f.fallback.upstream.Load()
	return u != nil && u.target.Merge
}

// Select implements selection.Selector.
func (f *finder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	if !f.appliesTo(&q) {
		return f.selectLocal(ctx, mh, q, yield)
	}
	merges := f.merges()
	if merges {
		yield = withoutDuplicates(q, yield)
	}
	local := observe(ctx, f.local, mh, q, yield)
	if local.found {
		f.fallback.stats.localHits.Add(1)
	}
	switch {
	case local.stopped || !f.mayContinue(local.err):
		return local.omitted, local.err
	case local.found && merges:
		omitted, err := f.forHits.Select(ctx, mh, q, yield)
		if isDenial(err) {
			err = nil // it concerns only the results of the other index
		}
		return max(local.omitted, omitted), cmp.Or(local.err, err)
	case local.found || local.omitted == selection.Truncated && local.err == nil:
		return local.omitted, local.err
	}
	remote := observe(ctx, f.forMisses, mh, q, yield)
	if remote.found {
		f.fallback.stats.remoteHits.Add(1)
	}
	if isDenial(local.err) && (remote.found || remote.err != nil) {
		local.err = nil
	}
	return max(local.omitted, remote.omitted), cmp.Or(local.err, remote.err)
}

// mayContinue reports whether the other index may be asked after a local lookup that returned err. A denial of some records is final for
// a frontend without a denylist, because it could not apply the indexer's to the results of the other index.
func (f *finder) mayContinue(err error) bool {
	if denied, ok := errors.AsType[*find.DeniedError](err); ok {
		return !denied.Whole() && f.fallback.cfg.Denylist != nil
	}
	_, partial := errors.AsType[*find.PartialError](err)
	return err == nil || partial
}

func isDenial(err error) bool {
	_, denied := errors.AsType[*find.DeniedError](err)
	return denied
}

// identity is equal for two results that describe the same record.
type identity struct {
	provider          peer.ID
	context, metadata string
}

func identityOf(r *find.ProviderResult) identity {
	return identity{r.Provider.ID, string(r.ContextID), string(r.Metadata)}
}

// withoutDuplicates wraps yield, and drops the results of the other index that repeat an earlier one which q selects.
func withoutDuplicates(q selection.Query, yield func(find.ProviderResult) bool) func(find.ProviderResult) bool {
	seen := make(map[identity]bool)
	return func(r find.ProviderResult) bool {
		id := identityOf(&r)
		if r.Source != "" && seen[id] {
			return true
		}
		seen[id] = seen[id] || q.Wants(r.Item())
		return yield(r)
	}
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
	if err == nil && f.fallback.isIncomplete() && f.fallback.cfg.Allows(id) {
		return nil, "", errIncomplete
	}
	if !f.appliesTo(&q) || isDenial(err) || !f.mayContinue(err) || !f.fallback.cfg.Allows(id) {
		return nil, "", err
	}
	_, remoteErr := f.fallback.selectRemote(ctx, key{id: string(id), isPeer: true}, demand{}, func(r find.ProviderResult) bool {
		info, source = r.Provider, r.Source
		return true
	})
	return info, source, cmp.Or(err, remoteErr)
}

// remoteFinder adapts the other index to deny.List.Finder. Only its Select method is used.
type remoteFinder struct {
	find.Finder
	fallback *Fallback
	isHit    bool // see demand
}

// Select implements selection.Selector.
func (f *remoteFinder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	return f.fallback.selectRemote(ctx, key{id: string(mh)}, demand{f.isHit, q}, yield)
}

// selectRemote yields the results of the other index that the policy allows. The cache holds unfiltered results, so a change of the
// policy or the denylist takes effect immediately.
func (f *Fallback) selectRemote(ctx context.Context, k key, d demand, yield func(find.ProviderResult) bool) (selection.Omitted, error) {
	u := f.upstream.Load()
	if u == nil {
		return selection.Nothing, nil
	}
	if d.query.Stream != nil {
		yield = withoutDuplicates(selection.Query{}, yield) // the final reply repeats the early results
	}
	stopped := false
	yieldAll := func(results []find.ProviderResult) {
		for _, result := range results {
			stopped = stopped || f.cfg.Allows(result.Provider.ID) && !yield(result)
		}
	}
	r := u.get(ctx, k, d, yieldAll)
	if r.denied != nil {
		return selection.Nothing, r.denied
	}
	yieldAll(r.results)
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

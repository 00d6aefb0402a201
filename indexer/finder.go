package indexer

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/internal/selection"
	"github.com/signpost-index/signpost/store"
)

// localFinder serves lookups from this indexer's store. It never writes.
type localFinder struct {
	ix *Indexer
	// forRelay restricts lookups to the records stored for a storetheindex daemon (relayed records). The indexer's
	// policy does not apply to these records, because storetheindex has its own policy.
	forRelay bool
}

// Finder returns a find.Finder that reads the indexer's store.
func (ix *Indexer) Finder() find.Finder { return localFinder{ix: ix} }

// Find yields the results of Select for a query without restrictions.
func (f localFinder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, f, mh)
}

// Selects implements selection.Source.
func (f localFinder) Selects(other any) bool { return other == any(f) }

// Select implements selection.Source. For each visible record that contains mh, it yields the record's provider and
// then its extended providers. It applies the query q only if the multihash is popular, that is, if it has very many
// records.
//
// A miss is reported as an error if postings for mh may have been lost, or if the indexer was restored from a snapshot
// and has not caught up yet.
func (f localFinder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (omitted selection.Omitted, err error) {
	found := false
	values, popular, err := f.ix.records.FindFew(mh)
	switch {
	case err != nil:
	case !popular:
		found, err = f.yieldAll(values, yield)
	case q.AllOrNothing:
		return selection.Truncated, nil
	default:
		var results []find.ProviderResult
		results, omitted, err = f.selectPopular(ctx, mh, q)
		found = len(results) > 0 || omitted != selection.Nothing
		for _, r := range results {
			if !yield(r) {
				break
			}
		}
	}
	if errors.Is(err, store.ErrLost) {
		err = restore.InconclusiveError("postings lost to damage")
	}
	if err == nil && !found && !f.forRelay {
		err = f.ix.restored.MissError()
	}
	return omitted, err
}

// yieldAll yields the results of all visible records, and reports whether there were any.
func (f localFinder) yieldAll(values []store.Value, yield func(find.ProviderResult) bool) (found bool, err error) {
	var origin recordOrigin
	var buffer [4]find.ProviderResult
	for i := range values {
		v := &values[i]
		if i == 0 || v.Provider != values[i-1].Provider || v.Relayed != values[i-1].Relayed {
			if origin, err = f.originOf(v); err != nil {
				return found, err
			}
		}
		if !origin.visible {
			continue
		}
		found = true
		results, err := f.appendResults(buffer[:0], v, origin)
		if err != nil {
			return found, err
		}
		for _, r := range results {
			if !yield(r) {
				return found, nil
			}
		}
	}
	return found, nil
}

// Providers returns the providers that this indexer serves. An indexer that an assigner manages omits providers whose
// publishers are not assigned to it.
func (f localFinder) Providers(context.Context) ([]find.ProviderInfo, error) {
	all, err := f.ix.store.Providers()
	if err != nil {
		return nil, err
	}
	out := make([]find.ProviderInfo, 0, len(all))
	for _, p := range all {
		if f.ix.catalog.Listed(p) {
			out = append(out, f.ix.replica.WithReplica(f.ix.catalog.ProviderInfo(p)))
		}
	}
	return out, nil
}

// Provider returns one provider, or find.ErrNotFound.
func (f localFinder) Provider(_ context.Context, id peer.ID) (*find.ProviderInfo, error) {
	p, ok, err := f.ix.store.Provider(id)
	if err != nil {
		return nil, err
	}
	if !ok || !f.ix.catalog.Listed(p) || f.ix.catalog.IsHidden(id, p.Publisher) {
		if info, err := f.extended(id); info != nil || err != nil {
			return info, err
		}
		return nil, cmp.Or(f.ix.restored.MissError(), find.ErrNotFound)
	}
	return new(f.ix.replica.WithReplica(f.ix.catalog.ProviderInfo(p))), nil
}

// extendedFor is how long the set of extended providers is cached. Building it scans all providers, and requests for
// unknown peers are frequent.
const extendedFor = 5 * time.Second

// extendedPeers is the cached set of peers that are extended providers of other providers.
type extendedPeers struct {
	all map[peer.ID]find.ProviderInfo
	err error
}

// extended returns the provider record of a peer that is listed as an extended provider, or nil for any other peer. The
// record's advertisement and publisher fields are copied from the main provider that lists the peer.
func (f localFinder) extended(id peer.ID) (*find.ProviderInfo, error) {
	known := f.ix.extendedPeers.Get(struct{}{}, func(time.Time) extendedPeers { return f.allExtended() })
	if info, ok := known.all[id]; ok && f.ix.policy.Allowed(id) {
		return new(f.ix.replica.WithReplica(info)), nil
	}
	return nil, known.err
}

func (f localFinder) allExtended() extendedPeers {
	all := make(map[peer.ID]find.ProviderInfo)
	providers, err := f.ix.store.Providers()
	for _, p := range providers {
		if p.Extended == nil && len(p.Contextual) == 0 || !f.ix.catalog.Listed(p) || f.ix.catalog.IsHidden(p.ID, p.Publisher) {
			continue
		}
		info := f.ix.catalog.ProviderInfo(p)
		peers := slices.Clone(info.ExtendedProviders.Providers)
		for _, c := range info.ExtendedProviders.Contextual {
			peers = append(peers, c.Providers...)
		}
		info.ExtendedProviders = nil
		for _, x := range peers {
			info.AddrInfo = x
			all[x.ID] = info
		}
	}
	return extendedPeers{all, err}
}

func (f localFinder) Stats(context.Context) (find.Stats, error) {
	s, err := f.ix.store.Counts()
	if err != nil {
		return find.Stats{}, err
	}
	return find.Stats{
		EntriesEstimate: int64(s.Postings), EntriesCount: int64(s.Postings),
		IndexSeconds: f.ix.ingester.IndexTime().Seconds(),
	}, nil
}

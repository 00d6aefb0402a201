// Package lookup answers lookups from an indexer's store. It turns the records of a multihash into results, and omits
// those that the policy or an inactive publisher hides. For a popular multihash, it also selects which records to
// return.
package lookup

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/catalog"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/replica"
	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/store"
)

// Config holds the settings and components that a Finder uses.
type Config struct {
	Store    *store.Store
	Policy   *policy.Keeper
	Liveness *liveness.Tracker
	Ingester *ingest.Ingester
	Catalog  catalog.View
	Restored *restore.Tracker
	Replica  *replica.Reporter
	// UnannouncedLoss reports whether the store has lost postings, and frontends may not know that yet.
	UnannouncedLoss func() bool
	// LogsName is the same at exactly those indexers that share their logs.
	LogsName string
}

// Finder serves lookups from this indexer's store. It never writes.
type Finder struct {
	*shared
	// forRelay restricts lookups to the records stored for a storetheindex daemon (relayed records). The indexer's
	// policy does not apply to these records, because storetheindex has its own policy.
	forRelay bool
}

// shared is the state that a Finder shares with the result of its ForRelay method.
type shared struct {
	cfg  Config
	logs logsID
	// records finds the records of multihashes in the store.
	records *store.Lookups
	// seenProviders caches the registry entries that lookups have read recently.
	seenProviders *lru.Cache[peer.ID, *seenProvider]
	extendedPeers memo.Last[struct{}, extendedPeers]
}

// New returns a Finder with empty caches.
func New(cfg Config) Finder {
	s := &shared{cfg: cfg, logs: logsIDOf(cfg.LogsName), records: cfg.Store.Lookups}
	s.seenProviders, _ = lru.New[peer.ID, *seenProvider](maxSeenProviders) // fails only for sizes below 1
	s.extendedPeers.Age, s.extendedPeers.Rest = extendedFor, extendedRestFactor
	return Finder{shared: s}
}

// ForRelay returns a Finder that finds only relayed records.
func (f Finder) ForRelay() Finder { return Finder{shared: f.shared, forRelay: true} }

// Find yields the results of Select for a query without restrictions.
func (f Finder) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, f, mh)
}

// Select implements selection.Selector. For each visible record that contains mh, it yields the record's provider and
// then its extended providers. It applies the query q only if the multihash is popular, that is, if it has very many
// records.
//
// A miss is reported as an error if postings for mh may have been lost, or if the indexer was restored from a snapshot
// and has not caught up yet.
func (f Finder) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (omitted selection.Omitted, err error) {
	found := false
	values, popular, err := f.records.FindFew(mh)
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
	if errors.Is(err, store.ErrLost) || err == nil && !found && f.cfg.UnannouncedLoss() {
		err = restore.InconclusiveError("postings lost to damage")
	}
	if err == nil && !found && !f.forRelay {
		err = f.cfg.Restored.MissError()
	}
	return omitted, err
}

// yieldAll yields the results of all visible records, and reports whether there were any.
func (f Finder) yieldAll(values []store.Value, yield func(find.ProviderResult) bool) (found bool, err error) {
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
func (f Finder) Providers(context.Context) ([]find.ProviderInfo, error) {
	all, err := f.cfg.Store.Providers()
	if err != nil {
		return nil, err
	}
	out := make([]find.ProviderInfo, 0, len(all))
	first := make(map[peer.ID]int) // for each publisher, the index of its first provider in out
	for _, p := range all {
		if n, known := first[p.Publisher]; known && p.Publisher != "" {
			out = append(out, f.cfg.Catalog.Sibling(out[n], p))
		} else if f.cfg.Catalog.Listed(p) {
			first[p.Publisher] = len(out)
			out = append(out, f.cfg.Replica.WithReplica(f.cfg.Catalog.ProviderInfo(p)))
		}
	}
	return out, nil
}

// Provider returns one provider, or find.ErrNotFound.
func (f Finder) Provider(_ context.Context, id peer.ID) (*find.ProviderInfo, error) {
	p, ok, err := f.cfg.Store.Provider(id)
	if err != nil {
		return nil, err
	}
	if !ok || !f.cfg.Catalog.Listed(p) || f.cfg.Catalog.IsHidden(id, p.Publisher) {
		if info, err := f.extended(id); info != nil || err != nil {
			return info, err
		}
		return nil, cmp.Or(f.cfg.Restored.MissError(), find.ErrNotFound)
	}
	return new(f.cfg.Replica.WithReplica(f.cfg.Catalog.ProviderInfo(p))), nil
}

// extendedFor is how long the set of extended providers is cached. Building it scans all providers, and requests for
// unknown peers are frequent.
const extendedFor = 5 * time.Second

// extendedRestFactor prolongs extendedFor if building the set is slow. See memo.Last.
const extendedRestFactor = 20

// extendedPeers is the cached set of peers that are extended providers of other providers.
type extendedPeers struct {
	all map[peer.ID]find.ProviderInfo
	err error
}

// extended returns the provider record of a peer that is listed as an extended provider, or nil for any other peer. The
// record's advertisement and publisher fields are copied from the main provider that lists the peer.
func (f Finder) extended(id peer.ID) (*find.ProviderInfo, error) {
	known := f.extendedPeers.Get(struct{}{}, func(time.Time) extendedPeers { return f.allExtended() })
	if info, ok := known.all[id]; ok && f.cfg.Policy.Allowed(id) {
		return new(f.cfg.Replica.WithReplica(info)), nil
	}
	return nil, known.err
}

func (f Finder) allExtended() extendedPeers {
	all := make(map[peer.ID]find.ProviderInfo)
	providers, err := f.cfg.Store.Providers()
	for _, p := range providers {
		if p.Extended == nil && len(p.Contextual) == 0 || !f.cfg.Catalog.Listed(p) || f.cfg.Catalog.IsHidden(p.ID, p.Publisher) {
			continue
		}
		info := f.cfg.Catalog.ProviderInfo(p)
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

// Stats returns the size of the index, and the time that indexing takes.
func (f Finder) Stats(context.Context) (find.Stats, error) {
	s, err := f.cfg.Store.Counts()
	if err != nil {
		return find.Stats{}, err
	}
	return find.Stats{
		EntriesEstimate: int64(s.Postings), EntriesCount: int64(s.Postings),
		IndexSeconds: f.cfg.Ingester.IndexTime().Seconds(),
	}, nil
}

package indexer

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/httpath"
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
		err = inconclusiveError("postings lost to damage")
	}
	if err == nil && !found && !f.forRelay {
		err = f.ix.restored.missError()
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

// dialableAddrs parses a provider's addresses, and returns those that clients can dial. The result may be empty.
func (ix *Indexer) dialableAddrs(texts []string) []multiaddr.Multiaddr {
	return slices.DeleteFunc(httpath.Parse(texts), func(a multiaddr.Multiaddr) bool {
		if ip, err := manet.ToIP(a); err == nil && ip.To4() != nil {
			a, _ = manet.FromIP(ip) // normalize an IPv4-mapped IPv6 address
		}
		return manet.IsIPUnspecified(a) || !ix.cfg.AllowPrivate && manet.IsPrivateAddr(a)
	})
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
		if f.ix.listed(p) {
			out = append(out, f.ix.withReplica(f.ix.providerInfo(p)))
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
	if !ok || !f.ix.listed(p) || f.ix.isHidden(id, p.Publisher) {
		if info, err := f.extended(id); info != nil || err != nil {
			return info, err
		}
		return nil, cmp.Or(f.ix.restored.missError(), find.ErrNotFound)
	}
	return new(f.ix.withReplica(f.ix.providerInfo(p))), nil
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
		return new(f.ix.withReplica(info)), nil
	}
	return nil, known.err
}

func (f localFinder) allExtended() extendedPeers {
	all := make(map[peer.ID]find.ProviderInfo)
	providers, err := f.ix.store.Providers()
	for _, p := range providers {
		if p.Extended == nil && len(p.Contextual) == 0 || !f.ix.listed(p) || f.ix.isHidden(p.ID, p.Publisher) {
			continue
		}
		info := f.ix.providerInfo(p)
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

// isHidden reports whether a provider is omitted from lookup results, because the policy does not allow it or its
// publisher is inactive.
func (ix *Indexer) isHidden(provider, publisher peer.ID) bool {
	return !ix.policy.Allowed(provider) || ix.liveness.IsInactive(publisher)
}

func (ix *Indexer) listed(p store.Provider) bool {
	return p.Publisher == "" || ix.policy.Responsible(p.Publisher)
}

// providerInfo converts a registry entry to its API form. LastAdvertisement is the publisher's durable checkpoint: that
// advertisement and all older ones are applied and on disk.
func (ix *Indexer) providerInfo(p store.Provider) find.ProviderInfo {
	info := find.ProviderInfo{
		AddrInfo:     peer.AddrInfo{ID: p.ID, Addrs: ix.dialableAddrs(p.Addrs)},
		FrozenAt:     p.FrozenAt,
		FrozenAtTime: p.FrozenAtTime,
		LastError:    p.LastError, LastErrorTime: p.LastErrorTime,
	}
	if p.Publisher == "" {
		// The reference implementation crashes during a handoff if a record has no publisher.
		info.Publisher = &peer.AddrInfo{ID: p.ID}
	} else {
		info.Inactive = ix.liveness.IsInactive(p.Publisher)
		progress := ix.store.DurableProgressSummary(p.Publisher)
		info.LastAdvertisement = progress.Mark.Ad
		info.LastAdvertisementTime = progress.MarkTime
		info.Lag = progress.Pending + int(p.LeftOut)
		if floor := p.SkippedAbove; floor != nil && floor.Pos < progress.Mark.Pos {
			// The checkpoint has moved past skipped advertisements, whose content lookups cannot find yet. Report the
			// last advertisement before the skipped ones.
			info.LastAdvertisement = floor.Ad
			info.Lag = max(info.Lag, 1)
		}
		info.Publisher = &peer.AddrInfo{ID: p.Publisher}
		addrs := ix.store.PublisherAddrs(p.Publisher)
		if len(addrs) == 0 {
			addrs = p.PublisherAddrs
		}
		if len(addrs) > 0 {
			info.Publisher.Addrs = httpath.Parse(addrs[:1])
		}
	}
	// Hide placeholder CIDs, which stand for an unknown position in a chain. Other implementations would try to fetch
	// them from the publisher.
	for _, ad := range []*cid.Cid{&info.LastAdvertisement, &info.FrozenAt} {
		if bulk.IsPlaceholder(*ad) {
			*ad = cid.Undef
		}
	}
	info.ExtendedProviders = ix.extendedInfo(p)
	return info
}

func (ix *Indexer) extendedInfo(p store.Provider) *find.ExtendedProviders {
	if p.Extended == nil && len(p.Contextual) == 0 {
		return nil
	}
	out := &find.ExtendedProviders{}
	if p.Extended != nil {
		out.Providers, out.Metadatas = ix.extendedLists(p.Extended)
	}
	for _, c := range p.Contextual {
		providers, metadatas := ix.extendedLists(&c.ExtendedSet)
		out.Contextual = append(out.Contextual, find.ContextualExtendedProviders{
			Override: c.Override, ContextID: string(c.ContextID),
			Providers: providers, Metadatas: metadatas,
		})
	}
	return out
}

// extendedLists returns the providers of a set and their metadata. Clients rely on both lists having the same length.
func (ix *Indexer) extendedLists(set *store.ExtendedSet) (providers []peer.AddrInfo, metadatas [][]byte) {
	for _, x := range set.Providers {
		providers = append(providers, peer.AddrInfo{ID: x.ID, Addrs: ix.dialableAddrs(x.Addrs)})
		metadatas = append(metadatas, x.Metadata)
	}
	return providers, metadatas
}

package indexer

import (
	"bytes"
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
	"github.com/signpost-index/signpost/store"
)

// localFinder answers from this node's store. It never writes.
type localFinder struct{ ix *Indexer }

// Finder is the node as a find.Finder.
func (ix *Indexer) Finder() find.Finder { return localFinder{ix} }

// Find yields for each record that has mh its provider, then its extended providers.
// Records of providers that are unknown, not allowed or inactive are left out. The relay's
// are of providers that are unknown here, and of these only those not allowed are left out.
// Nothing found is an error where postings were lost, and everywhere until a restored indexer has
// caught up.
func (f localFinder) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		found := false
		values, err := f.ix.store.Find(mh)
		if errors.Is(err, store.ErrLost) {
			err = undecided("postings lost to damage")
		}
		if err != nil {
			yield(find.ProviderResult{}, err)
			return
		}
		var by seenProvider
		for n, v := range values {
			if n == 0 || v.Provider != values[n-1].Provider {
				if by, err = f.provider(v.Provider); err != nil {
					yield(find.ProviderResult{}, err)
					return
				}
			}
			shown, chain := by.view.Known && !f.ix.hidden(v.Provider, by.view.Publisher), by.view.Chain
			if v.Relayed {
				// Which extended providers there are, only storetheindex knows.
				shown, chain = f.ix.policy.Load().allowed(v.Provider), nil
			}
			if !shown {
				continue
			}
			found = true
			var contextual *store.ExtendedSet
			if len(v.ContextID) > 0 && by.view.Contextual && !v.Relayed {
				if _, contextual, err = f.ix.store.Extended(v.Provider, v.ContextID); err != nil {
					yield(find.ProviderResult{}, err)
					return
				}
			}
			for _, r := range expand(v, by.info, chain, contextual, f.ix.store.PlaceOf, f.ix.shown) {
				if !yield(r, nil) {
					return
				}
			}
		}
		if !found {
			if err := f.ix.restored.miss(); err != nil {
				yield(find.ProviderResult{}, err)
			}
		}
	}
}

// maxSeenProviders is of how many providers it is remembered what answers say of
// them.
const maxSeenProviders = 4096

// seenProvider is what answers say of a provider, as long as the store does not change.
type seenProvider struct {
	changes uint64
	view    store.ProviderView
	info    *peer.AddrInfo // not to be changed
}

// provider returns what the registry says of a provider. While nothing changes it is read once.
func (f localFinder) provider(id peer.ID) (seenProvider, error) {
	changes := f.ix.store.Changes() // before it is read
	if seen, ok := f.ix.seenProviders.Get(id); ok && seen.changes == changes {
		return seen, nil
	}
	view, err := f.ix.store.ProviderView(id)
	if err != nil {
		return seenProvider{}, err
	}
	seen := seenProvider{changes, view, &peer.AddrInfo{ID: id, Addrs: f.ix.shown(view.Addrs)}}
	f.ix.seenProviders.Add(id, seen)
	return seen, nil
}

// expand turns one index value into results: the provider itself, then the
// extended providers of the context, then, unless the context overrides them,
// those of the chain. An entry for the provider itself is shown only if it
// brings other metadata.
func expand(v store.Value, info *peer.AddrInfo, chain, contextual *store.ExtendedSet,
	placeOf func(peer.ID, store.Position) store.Place, shown func([]string) []multiaddr.Multiaddr) []find.ProviderResult {
	at := placeOf(v.Publisher, v.Pos)
	results := []find.ProviderResult{{
		ContextID: v.ContextID, Metadata: v.Metadata, Position: positionOf(at, false),
		Provider: info,
	}}
	add := func(set *store.ExtendedSet) {
		// All that is newer than what a node knows of a chain is above all of that: so
		// the newer of both ads tells which node knows more.
		newer := placeOf(set.Publisher, set.Pos)
		switch {
		case newer.Chain != at.Chain || newer.Height == 0:
			newer = store.Place{}
		case newer.Height < at.Height:
			newer = at
		}
		for _, x := range set.Providers {
			if x.ID == v.Provider && (len(x.Metadata) == 0 || bytes.Equal(x.Metadata, v.Metadata)) {
				continue
			}
			md := x.Metadata
			if len(md) == 0 {
				md = v.Metadata
			}
			at := &peer.AddrInfo{ID: x.ID, Addrs: shown(x.Addrs)}
			if x.ID == v.Provider && len(x.Addrs) == 0 {
				at = info // those of its own advertisement
			}
			results = append(results, find.ProviderResult{ContextID: v.ContextID, Metadata: md, Position: positionOf(newer, true), Provider: at})
		}
	}
	if contextual != nil {
		add(contextual)
		if contextual.Override {
			return results
		}
	}
	if chain != nil {
		add(chain)
	}
	return results
}

func positionOf(at store.Place, extended bool) find.Position {
	if at.Height == 0 {
		return find.Position{}
	}
	return find.Position{Chain: at.Chain, Height: at.Height, Extended: extended}
}

// shown are the addresses of a provider that clients can dial, maybe none.
func (ix *Indexer) shown(texts []string) []multiaddr.Multiaddr {
	return slices.DeleteFunc(httpath.Parse(texts), func(a multiaddr.Multiaddr) bool {
		if ip, err := manet.ToIP(a); err == nil && ip.To4() != nil {
			a, _ = manet.FromIP(ip) // which may have been written as IPv6
		}
		return manet.IsIPUnspecified(a) || !ix.cfg.AllowPrivate && manet.IsPrivateAddr(a)
	})
}

// Providers lists the providers this indexer answers for. An indexer that an assigner
// manages leaves out those of publishers that are not assigned to it.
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
	if !ok || !f.ix.listed(p) || f.ix.hidden(id, p.Publisher) {
		if info, err := f.extended(id); info != nil || err != nil {
			return info, err
		}
		return nil, cmp.Or(f.ix.restored.miss(), find.ErrNotFound)
	}
	return new(f.ix.withReplica(f.ix.providerInfo(p))), nil
}

// extendedFor is how long the extended providers are remembered, since many ask for unknown peers.
const extendedFor = 5 * time.Second

// extendedPeers are the peers that are extended providers of others.
type extendedPeers struct {
	all map[peer.ID]find.ProviderInfo
	err error
}

// extended returns what is known of a peer that provides only as an extended provider; nil for
// other peers. Advertisements and publisher are those of the main provider.
func (f localFinder) extended(id peer.ID) (*find.ProviderInfo, error) {
	known := f.ix.extendedPeers.Get(struct{}{}, func(time.Time) extendedPeers { return f.allExtended() })
	if info, ok := known.all[id]; ok && f.ix.policy.Load().allowed(id) {
		return new(f.ix.withReplica(info)), nil
	}
	return nil, known.err
}

func (f localFinder) allExtended() extendedPeers {
	all := make(map[peer.ID]find.ProviderInfo)
	providers, err := f.ix.store.Providers()
	for _, p := range providers {
		if p.Extended == nil && len(p.Contextual) == 0 || !f.ix.listed(p) || f.ix.hidden(p.ID, p.Publisher) {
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

// hidden says whether a provider is left out of finds: it is not allowed, or
// its publisher is inactive.
func (ix *Indexer) hidden(provider, publisher peer.ID) bool {
	return !ix.policy.Load().allowed(provider) || ix.book.isInactive(publisher)
}

func (ix *Indexer) listed(p store.Provider) bool {
	return !ix.cfg.AssignedOnly || p.Publisher == "" || ix.isAssigned(p.Publisher)
}

// providerInfo renders a registry entry. LastAdvertisement is the publisher's
// durable mark: this ad and all older ones are applied and on disk.
func (ix *Indexer) providerInfo(p store.Provider) find.ProviderInfo {
	info := find.ProviderInfo{
		AddrInfo:     peer.AddrInfo{ID: p.ID, Addrs: ix.shown(p.Addrs)},
		FrozenAt:     p.FrozenAt,
		FrozenAtTime: p.FrozenAtTime,
		LastError:    p.LastError, LastErrorTime: p.LastErrorTime,
	}
	if p.Publisher == "" {
		// The reference's handoff crashes on a record without a publisher.
		info.Publisher = &peer.AddrInfo{ID: p.ID}
	} else {
		info.Inactive = ix.book.isInactive(p.Publisher)
		progress := ix.store.DurableProgress(p.Publisher)
		info.LastAdvertisement = progress.Mark.Ad
		info.LastAdvertisementTime = progress.MarkTime
		info.Lag = progress.Pending + int(p.LeftOut)
		info.Publisher = &peer.AddrInfo{ID: p.Publisher}
		addrs := ix.store.PublisherAddrs(p.Publisher)
		if len(addrs) == 0 {
			addrs = p.PublisherAddrs
		}
		if len(addrs) > 0 {
			info.Publisher.Addrs = httpath.Parse(addrs[:1])
		}
	}
	// Other implementations would try to fetch a placeholder from the publisher.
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

// extendedLists returns two lists of equal length, as readers rely on.
func (ix *Indexer) extendedLists(set *store.ExtendedSet) (providers []peer.AddrInfo, metadatas [][]byte) {
	for _, x := range set.Providers {
		providers = append(providers, peer.AddrInfo{ID: x.ID, Addrs: ix.shown(x.Addrs)})
		metadatas = append(metadatas, x.Metadata)
	}
	return providers, metadatas
}

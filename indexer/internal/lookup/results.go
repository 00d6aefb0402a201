package lookup

import (
	"bytes"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/store"
)

// This file turns the records of the store into lookup results.

// maxSeenProviders is the number of providers whose registry entries are cached for lookups.
const maxSeenProviders = 1 << 14

// seenProvider is a provider's registry entry in the form that results need. It is immutable.
type seenProvider struct {
	version    uint64 // version of the provider registry when the read began
	known      bool
	publisher  peer.ID
	info       *peer.AddrInfo
	chain      *parsedSet
	contextual bool // some of the provider's contexts have extended providers
}

// parsedSet is a set of extended providers with parsed addresses.
type parsedSet struct {
	*store.ExtendedSet
	infos []peer.AddrInfo // infos[i] belongs to Providers[i]
}

// parseExtended parses the addresses of a set of extended providers with the given function. It returns nil if set is
// nil.
func parseExtended(set *store.ExtendedSet, shown func([]string) []multiaddr.Multiaddr) *parsedSet {
	if set == nil {
		return nil
	}
	infos := make([]peer.AddrInfo, len(set.Providers))
	for i, x := range set.Providers {
		infos[i] = peer.AddrInfo{ID: x.ID, Addrs: shown(x.Addrs)}
	}
	return &parsedSet{set, infos}
}

// provider returns a provider's registry entry. It reads the store only if the entry is not cached or has changed.
func (f Finder) provider(id peer.ID) (*seenProvider, error) {
	if seen, ok := f.seenProviders.Get(id); ok && !f.records.ProviderChanged(id, seen.version) {
		return seen, nil
	}
	version := f.records.ProviderVersion()
	view, err := f.cfg.Store.ProviderView(id)
	if err != nil {
		return nil, err
	}
	seen := &seenProvider{
		version:    version,
		known:      view.Known,
		publisher:  view.Publisher,
		info:       &peer.AddrInfo{ID: id, Addrs: f.cfg.Catalog.DialableAddrs(view.Addrs)},
		chain:      parseExtended(view.Chain, f.cfg.Catalog.DialableAddrs),
		contextual: view.Contextual,
	}
	f.seenProviders.Add(id, seen)
	return seen, nil
}

// recordOrigin holds what the results of a record inherit from its provider and publisher.
type recordOrigin struct {
	visible     bool
	unreachable bool
	info        *peer.AddrInfo
	chain       *parsedSet
	contextual  bool // the record's context may have extended providers
}

// originOf returns the provider and publisher information for a record's results. It depends only on v.Provider and
// v.Relayed. A record is not visible if its provider is unknown, not allowed or inactive.
//
// Records stored for a storetheindex daemon (relayed records) are an exception. Their providers are usually unknown
// here, so only the policy decides their visibility. Only storetheindex knows their extended providers.
func (f Finder) originOf(v *store.Value) (recordOrigin, error) {
	if f.forRelay {
		return recordOrigin{visible: v.Relayed, info: &peer.AddrInfo{ID: v.Provider}}, nil
	}
	p, err := f.provider(v.Provider)
	if err != nil {
		return recordOrigin{}, err
	}
	if v.Relayed {
		return recordOrigin{visible: f.cfg.Policy.Allowed(v.Provider), info: p.info}, nil
	}
	return recordOrigin{
		visible:     p.known && !f.cfg.Catalog.IsHidden(v.Provider, p.publisher),
		unreachable: f.cfg.Liveness.IsFailing(p.publisher),
		info:        p.info,
		chain:       p.chain,
		contextual:  p.contextual,
	}, nil
}

// appendResults appends the results of a visible record to dst.
func (f Finder) appendResults(dst []find.ProviderResult, v *store.Value, origin recordOrigin) ([]find.ProviderResult, error) {
	var contextual *parsedSet
	if origin.contextual && len(v.ContextID) > 0 {
		_, set, err := f.cfg.Store.Extended(v.Provider, v.ContextID)
		if err != nil {
			return dst, err
		}
		contextual = parseExtended(set, f.cfg.Catalog.DialableAddrs)
	}
	first := len(dst)
	dst = expand(dst, v, origin.info, origin.chain, contextual, f.logs)
	if extended := dst[first+1:]; len(extended) > 0 {
		extended = slices.DeleteFunc(extended, func(r find.ProviderResult) bool { return f.cfg.Policy.Pool().Blocks(r.Provider.ID) })
		dst = dst[:first+1+len(extended)]
	}
	for i := first; i < len(dst); i++ {
		dst[i].Unreachable = origin.unreachable
	}
	return dst, nil
}

// expand appends the results of a record to dst, in this order: the record's provider, the extended providers of the
// record's context, and the chain-level extended providers. The last group is omitted if the context overrides it. The
// arguments chain and contextual may be nil.
func expand(
	dst []find.ProviderResult, v *store.Value, info *peer.AddrInfo, chain, contextual *parsedSet, logs logsID,
) []find.ProviderResult {
	at := logs.positionOf(v)
	dst = append(dst, find.ProviderResult{ContextID: v.ContextID, Metadata: v.Metadata, Position: at, Provider: info})
	if contextual != nil {
		dst = contextual.appendResults(dst, v, info, extendedPosition(at, v, contextual.ExtendedSet))
		if contextual.Override {
			return dst
		}
	}
	if chain != nil {
		dst = chain.appendResults(dst, v, info, extendedPosition(at, v, chain.ExtendedSet))
	}
	return dst
}

// appendResults appends a result for each extended provider of the record v. The set may list the record's main
// provider too. That entry yields a result only if its metadata differs from the record's. If the entry has no
// addresses, the result uses those of mainProvider.
func (set *parsedSet) appendResults(
	dst []find.ProviderResult, v *store.Value, mainProvider *peer.AddrInfo, at find.Position,
) []find.ProviderResult {
	for i, x := range set.Providers {
		r := find.ProviderResult{ContextID: v.ContextID, Metadata: x.Metadata, Position: at, Provider: &set.infos[i]}
		if len(x.Metadata) == 0 {
			r.Metadata = v.Metadata
		}
		if x.ID == v.Provider && bytes.Equal(r.Metadata, v.Metadata) {
			continue
		}
		if x.ID == v.Provider && len(x.Addrs) == 0 {
			r.Provider = mainProvider
		}
		dst = append(dst, r)
	}
	return dst
}

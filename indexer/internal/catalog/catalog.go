// Package catalog presents the store's provider registry to clients. It decides which providers and addresses are
// visible, and builds provider records.
package catalog

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// Config holds the settings and components that a View uses.
type Config struct {
	AllowPrivate bool // clients can dial private addresses
	Store        *store.Store
	Policy       *policy.Keeper
	Liveness     *liveness.Tracker
}

// View reads the provider registry. It has no state of its own, so it may be copied.
type View struct{ cfg Config }

// New returns a new View.
func New(cfg Config) View { return View{cfg} }

// DialableAddrs parses a provider's addresses, and returns those that clients can dial. The result may be empty.
func (v *View) DialableAddrs(texts []string) []multiaddr.Multiaddr {
	return selection.Dialable(httpath.Parse(texts), v.cfg.AllowPrivate)
}

// IsHidden reports whether a provider is omitted from lookup results, because the policy does not allow it or its
// publisher is inactive.
func (v *View) IsHidden(provider, publisher peer.ID) bool {
	return !v.cfg.Policy.Allowed(provider) || v.cfg.Liveness.IsInactive(publisher)
}

// Listed reports whether a provider belongs in the provider list of this indexer.
func (v *View) Listed(p store.Provider) bool {
	return p.Publisher == "" || v.cfg.Policy.Responsible(p.Publisher)
}

// ProviderInfo converts a registry entry to its API form. LastAdvertisement is the publisher's durable checkpoint: that
// advertisement and all older ones are applied and on disk.
func (v *View) ProviderInfo(p store.Provider) find.ProviderInfo {
	info := find.ProviderInfo{
		AddrInfo:     peer.AddrInfo{ID: p.ID, Addrs: v.DialableAddrs(p.Addrs)},
		FrozenAt:     p.FrozenAt,
		FrozenAtTime: p.FrozenAtTime,
		LastError:    p.LastError, LastErrorTime: p.LastErrorTime,
	}
	if p.Publisher == "" {
		// The reference implementation crashes during a handoff if a record has no publisher.
		info.Publisher = &peer.AddrInfo{ID: p.ID}
	} else {
		info.Inactive = v.cfg.Liveness.IsInactive(p.Publisher)
		progress := v.cfg.Store.DurableProgressSummary(p.Publisher)
		info.LastAdvertisement = progress.Mark.Ad
		info.LastAdvertisementTime = progress.MarkTime
		info.Lag = progress.Pending + int(p.LeftOut)
		if info.Lag > 0 || progress.AppliedCount > 0 {
			newest, ok, err := v.cfg.Store.Newest(p.Publisher)
			if err == nil && ok && newest.Ad != info.LastAdvertisement && !store.IsPlaceholder(newest.Ad) {
				info.Heads = []cid.Cid{newest.Ad}
			}
		}
		info.Publisher = &peer.AddrInfo{ID: p.Publisher}
		addrs := v.cfg.Store.PublisherAddrs(p.Publisher)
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
		if store.IsPlaceholder(*ad) {
			*ad = cid.Undef
		}
	}
	info.ExtendedProviders = v.extendedInfo(p)
	return info
}

// Sibling returns the record of p, given the record of another provider of the same publisher. It does not read the store.
func (v *View) Sibling(other find.ProviderInfo, p store.Provider) find.ProviderInfo {
	other.AddrInfo = peer.AddrInfo{ID: p.ID, Addrs: v.DialableAddrs(p.Addrs)}
	other.ExtendedProviders = v.extendedInfo(p)
	return other
}

func (v *View) extendedInfo(p store.Provider) *find.ExtendedProviders {
	if p.Extended == nil && len(p.Contextual) == 0 {
		return nil
	}
	out := &find.ExtendedProviders{}
	if p.Extended != nil {
		out.Providers, out.Metadatas = v.extendedLists(p.Extended)
	}
	for _, c := range p.Contextual {
		providers, metadatas := v.extendedLists(&c.ExtendedSet)
		out.Contextual = append(out.Contextual, find.ContextualExtendedProviders{
			Override: c.Override, ContextID: string(c.ContextID),
			Providers: providers, Metadatas: metadatas,
		})
	}
	return out
}

// extendedLists returns the providers of a set and their metadata. Clients rely on both lists having the same length.
func (v *View) extendedLists(set *store.ExtendedSet) (providers []peer.AddrInfo, metadatas [][]byte) {
	for _, x := range set.Providers {
		providers = append(providers, peer.AddrInfo{ID: x.ID, Addrs: v.DialableAddrs(x.Addrs)})
		metadatas = append(metadatas, x.Metadata)
	}
	return providers, metadatas
}

package fanout

import (
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// Joining reports whether the named backend was added so recently that other frontends may not know it yet. They would
// answer "not found" for content that only this backend has, so its progress must not be reported. Provider and Providers
// omit that progress. Lookups return the backend's results immediately.
func (f *Finder) Joining(backend string) bool {
	links := f.links.Load().all
	i := slices.IndexFunc(links, func(l *link) bool { return l.Name == backend })
	return i < 0 || links[i].isJoining()
}

func (l *link) isJoining() bool { return time.Since(l.addedAt) < holdings.DiscoveryTime }

// withoutProgress returns a provider's record without the fields that report advertisements as indexed.
func withoutProgress(info find.ProviderInfo) find.ProviderInfo {
	info.LastAdvertisement = cid.Undef
	info.LastAdvertisementTime = time.Time{}
	info.FrozenAt = cid.Undef
	info.Replica = nil
	return info
}

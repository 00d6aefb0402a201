package fanout

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// Providers returns the providers of all backends, sorted by peer ID, with one merged record each.
func (f *Finder) Providers(ctx context.Context) ([]find.ProviderInfo, error) {
	links := f.links.Load().all
	lists, missing := scatter(ctx, &f.meter, links, f.timeout, func(ctx context.Context, l *link) ([]find.ProviderInfo, error) {
		infos, err := l.Finder.Providers(ctx)
		if l.IsJoining() {
			infos = slices.Clone(infos)
			for i := range infos {
				infos[i] = withoutProgress(infos[i])
			}
		}
		return infos, err
	})
	return mergeProviders(slices.Concat(lists...)), f.incomplete(ctx, missing)
}

// Provider returns the merged record of a provider. If any backend denies the provider, Provider returns that backend's
// *find.DeniedError. It returns ErrNotFound only if all backends responded, or if the responding backends have all the
// content of the others.
func (f *Finder) Provider(ctx context.Context, id peer.ID) (*find.ProviderInfo, error) {
	type known struct {
		info   *find.ProviderInfo
		denied *find.DeniedError
	}
	links := f.links.Load().all
	found, missing := scatter(ctx, &f.meter, links, f.timeout, func(ctx context.Context, l *link) (k known, err error) {
		k.info, err = l.Finder.Provider(ctx, id)
		if k.info != nil && l.IsJoining() {
			k.info = new(withoutProgress(*k.info))
		}
		k.denied = deniedBy(err)
		if k.denied != nil || errors.Is(err, find.ErrNotFound) {
			return known{denied: k.denied}, nil
		}
		return k, err
	})
	var records []*find.ProviderInfo
	var first denial
	for _, k := range found {
		if k.denied != nil {
			first.add(k.denied.Reason, k.denied) // of several denials, report the one whose reason sorts first
		}
		if k.info != nil {
			records = append(records, k.info)
		}
	}
	if first.err != nil {
		return nil, first.err
	}
	err := f.incomplete(ctx, missing)
	if len(records) == 0 {
		return nil, cmp.Or(err, find.ErrNotFound)
	}
	return new(judge.Provider(records)), err
}

// incomplete returns the final error of an answer, given the backends that did not respond. It returns nil if the other
// backends have all of their content.
func (f *Finder) incomplete(ctx context.Context, missing []string) error {
	if ctx.Err() == nil && f.coverage.Load().CompleteWithout(slices.Sorted(slices.Values(missing)), time.Now()) {
		return nil
	}
	return partialError(ctx, missing)
}

// Stats returns the sum of the backends' entry counts, and the maximum of their IndexSeconds. A multihash is counted
// once for each backend that has it.
func (f *Finder) Stats(ctx context.Context) (find.Stats, error) {
	links := f.links.Load().all
	all, missing := scatter(ctx, &f.meter, links, f.timeout, func(ctx context.Context, l *link) (find.Stats, error) {
		return l.Finder.Stats(ctx)
	})
	var sum find.Stats
	for _, s := range all {
		sum.EntriesEstimate += s.EntriesEstimate
		sum.EntriesCount += s.EntriesCount
		sum.IndexSeconds = max(sum.IndexSeconds, s.IndexSeconds)
	}
	return sum, partialError(ctx, missing)
}

// mergeProviders merges the records of each provider into one, and sorts the result by peer ID.
func mergeProviders(infos []find.ProviderInfo) []find.ProviderInfo {
	byID := make(map[peer.ID][]*find.ProviderInfo)
	for i := range infos {
		id := infos[i].AddrInfo.ID
		byID[id] = append(byID[id], &infos[i])
	}
	var merged []find.ProviderInfo
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		merged = append(merged, judge.Provider(byID[id]))
	}
	return merged
}

// withoutProgress returns a provider's record without the fields that report advertisements as indexed.
func withoutProgress(info find.ProviderInfo) find.ProviderInfo {
	info.LastAdvertisement = cid.Undef
	info.LastAdvertisementTime = time.Time{}
	info.FrozenAt = cid.Undef
	info.Replica = nil
	return info
}

package monitor

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// ingests reports whether an indexer in the given state stores new content, or will do so after its restart.
func ingests(s pool.State) bool {
	return s == pool.StateActive || s == pool.StateStandby || s == pool.StateResting
}

func cannotStore(m pool.Seen) bool {
	return m.State == pool.StateFrozen || m.State == pool.StateUnwritable
}

// IngestStopped reports whether some members cannot store content, and no other can take over.
func IngestStopped(members []pool.Seen) bool {
	return slices.ContainsFunc(members, cannotStore) && !slices.ContainsFunc(members, func(m pool.Seen) bool { return ingests(m.State) })
}

// StoresNothing is like IngestStopped, but is false while a member has room for the publishers that announce directly.
func StoresNothing(members []pool.Seen) bool {
	return IngestStopped(members) && !slices.ContainsFunc(members, func(m pool.Seen) bool { return m.CanStoreOwn() })
}

// shortfallOf returns why a pool lacks content. A frozen member is no reason if others have taken over its publishers.
func shortfallOf(members []pool.Seen, followed []admin.Followed) judge.Shortfall {
	s := follow.Shortfall(followed)
	s.Stopped = IngestStopped(members)
	s.Full = s.Stopped && slices.ContainsFunc(members, func(m pool.Seen) bool { return m.Facts != nil && frozenBySpace(m.Facts) })
	return s
}

// skippedAds returns the number of advertisements that an indexer has left out while frozen, for the publishers that it still owns.
func skippedAds(f *pool.Facts) (n int) {
	for _, r := range f.Roles {
		if r.Role == admin.RoleOwner {
			n += r.LeftOut
			if r.Log != nil && f.Frozen {
				n += r.Pending
			}
		}
	}
	return n
}

package follow

// This file decides whether the local index is known to lack content of a followed index, so that a miss proves nothing. That is so
// during the initial sync, from the first advertisement that a freeze holds up until the backlog is done, during a lag of maxLag, and
// while no publisher is reachable. Single publishers that are unreachable or excluded do not count, because a large index always has some.
//
// The outcome is stored as poolpolicy.SyncKey. That is how frontends know it without an assigner, and how a follower knows it after a
// restart, until it has read the provider lists.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// caughtUpValue returns the value of poolpolicy.SyncKey for a local index that lacks nothing, or "" if it follows no index.
func caughtUpValue(cfg Config) string {
	if len(cfg.URLs) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, slices.Sorted(slices.Values(PublicURLs(cfg.URLs))), poolpolicy.SelectionDigest(cfg.Only)))
	return fmt.Sprintf("caught up with %x", sum[:12])
}

// Lacks reports whether the local index is known to lack content of a followed index. It does not block.
func (f *Follower) Lacks() bool {
	return slices.ContainsFunc(f.trackers, func(t *tracker) bool { return f.lacks(t.status.Load()) })
}

func (f *Follower) lacks(s *admin.Followed) bool {
	if s.LastRead.IsZero() {
		return !f.selector.wasCaughtUp.Load()
	}
	return s.Lacking
}

// syncValue returns the value that poolpolicy.SyncKey should have, given its current one.
func (f *Follower) syncValue(current string) string {
	allRead := true
	for _, t := range f.trackers {
		s := t.status.Load()
		if s.Lacking {
			return poolpolicy.Lacking
		}
		allRead = allRead && !s.LastRead.IsZero()
	}
	switch {
	case allRead:
		return f.selector.caughtUpValue
	case current == f.selector.caughtUpValue:
		return current
	case current == "" && !f.selector.enforcer.KnowsPublishers():
		return "" // a new assigner may not have read the pool's value yet
	}
	return poolpolicy.Lacking
}

// recordSync updates poolpolicy.SyncKey, and deletes stale relays. complete is false if a list is unavailable.
func (f *Follower) recordSync(complete bool) {
	var stale []poolpolicy.Relay
	if complete {
		stale = f.selector.staleRelays(func(publisher peer.ID) bool { return f.Admission(publisher).Listed })
	}
	err := f.selector.change(func(values map[string]string) {
		for _, relay := range stale {
			delete(values, relay.Key())
		}
		if value := f.syncValue(values[poolpolicy.SyncKey]); value != "" {
			values[poolpolicy.SyncKey] = value
		} else {
			delete(values, poolpolicy.SyncKey)
		}
	})
	if level := f.selector.syncFailures.Level(err, slog.LevelWarn); err != nil {
		f.selector.log.Log(context.Background(), level, "cannot store the progress of --follow; will retry", "err", err)
	}
}

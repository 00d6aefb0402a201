package pool

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

// maxMapVersion is the exclusive upper limit for a valid pool map version.
const maxMapVersion = 1 << 62

// mapReadCalls is the timeout for reading a pool map, as a multiple of the call timeout. The map of a large pool has
// tens of megabytes.
const mapReadCalls = 4

// MapReader reads the pool map, a snapshot of all members and their roles that the active assigner stores at the
// indexers. A restarted or standby assigner uses it to learn the roles of unresponsive and lost indexers.
//
// A map is processed in two stages. A poll reads it and passes it to the Registry (Adopt). Before the next plan, MergeNewest
// takes the operator settings and the lost indexers from it.
type MapReader struct {
	cfg      *Config
	registry *Registry
	lost     *LostMembers

	// Registry.mu guards the fields below.
	unmergedMap *admin.PoolMap // the newest map; nil after MergeNewest has processed it
	tokenFile   string         // token file of the indexer that stored the newest map
	// ownMap is true if the newest map is known to belong to this pool. That is known if the map was read from an indexer
	// that also stores this pool's operator settings.
	ownMap bool
	// mapMerged is true once MergeNewest has run. Members that join later are treated as new to the pool.
	mapMerged  bool
	version    uint64 // the highest version of a pool map that was read or issued
	readingMap bool   // a poll is reading a pool map that the other assigner wrote
}

// mapReadProgress tracks the reads of the pool map from one member.
type mapReadProgress struct {
	oldUnread   bool   // a pool map from before this assigner started may still have to be read from the member
	rewritten   bool   // the version of the pool map that the member stores has changed between two polls
	readVersion uint64 // version of the pool map that was last read from the member
}

// admit decides whether a member that has just joined is one of the initial members, and whether its map must be read.
// The caller holds Registry.mu.
func (mr *MapReader) admit(n *Member) {
	n.mapRead.oldUnread = !mr.mapMerged || mr.unmergedMap != nil
	n.initial = !mr.mapMerged
}

// readAgain makes the next poll of each member read its map. The caller holds Registry.mu.
func (mr *MapReader) readAgain() {
	for _, n := range mr.registry.members {
		n.mapRead.oldUnread = n.movedID == "" // if the indexer has moved, its map is read at the new address
	}
}

// hasUnmerged reports whether a map has been read, but not merged yet. The caller holds Registry.mu.
func (mr *MapReader) hasUnmerged() bool { return mr.unmergedMap != nil }

// readMap reads the pool map that member n stores, in two cases:
//
//   - The map may date from before this assigner started (oldMapUnread is true).
//   - The other assigner has rewritten the map.
//
// previous and current are the results of the member's last two polls. After an error, the next poll retries.
func (mr *MapReader) readMap(ctx context.Context, n *Member, ix Client, previous, current *Facts, oldMapUnread bool) {
	version := current.Node.PoolMapVersion
	mr.registry.mu.Lock()
	// A new member may store a map from another pool, so a high version number alone is no reason to read its map. But
	// if the version changes between two polls, the map is current: a running assigner has just written it.
	n.mapRead.rewritten = previous != nil && previous.ID == current.ID && (n.mapRead.rewritten || version != previous.Node.PoolMapVersion)
	rewritten := n.mapRead.rewritten && version > mr.version && version != n.mapRead.readVersion && !mr.readingMap
	if rewritten {
		mr.readingMap = true
	}
	mr.registry.mu.Unlock()
	if !oldMapUnread && !rewritten {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mapReadCalls*mr.cfg.CallTimeout)
	defer cancel()
	m, err := ix.PoolMap(ctx)
	read := err == nil || isUnsupported(err)
	if read {
		if m, err = poolmap.Unpack(m); err != nil {
			mr.cfg.Logger.Warn("ignoring a damaged pool map (the saved publisher assignments)", "url", n.url, "err", err)
			m = admin.PoolMap{}
		}
		mr.Adopt(n, &m, rewritten, time.Now())
	} else {
		mr.cfg.Logger.Debug("cannot read the pool map (the saved publisher assignments)", "url", n.url, "err", err)
	}
	mr.registry.mu.Lock()
	defer mr.registry.mu.Unlock()
	if rewritten {
		mr.readingMap = false
	}
	if read {
		n.mapRead.readVersion = version
	}
}

// ignoreMap records that the pool map which n stores is from another pool.
func (mr *MapReader) ignoreMap(n *Member) {
	mr.registry.mu.Lock()
	defer mr.registry.mu.Unlock()
	n.mapRead.oldUnread, n.mapRead.rewritten = false, false
}

// Adopt starts to use the pool map that was read from member n, if it is the newest map so far. It ignores maps that
// this process has written. A map is accepted only if it was written before this assigner started, or by the other
// assigner.
func (mr *MapReader) Adopt(n *Member, m *admin.PoolMap, rewritten bool, now time.Time) {
	mr.registry.mu.Lock()
	defer mr.registry.mu.Unlock()
	oldMapUnread, known := n.mapRead.oldUnread, uint64(0)
	n.mapRead.oldUnread = false
	if mr.registry.newestMap != nil {
		known = mr.registry.newestMap.Version
	}
	if !oldMapUnread && !rewritten || m.Version <= known || m.Version >= maxMapVersion {
		return
	}
	// For each restarting indexer, the map says until when the indexer has promised to ingest nothing. Discard these
	// times if the map is dated in the future. The writer's clock is then ahead, so the times may really be in the
	// past.
	fromTheFuture := m.Time.After(now.Add(holdJitter))
	for i := range m.Members {
		for _, until := range []*time.Time{&m.Members[i].HeldUntil, &m.Members[i].AwayUntil} {
			if fromTheFuture || until.After(now.Add(admin.MaxHold)) {
				*until = time.Time{}
			}
			*until = wait.Rebase(*until, now)
		}
	}
	mr.version = max(mr.version, m.Version)
	mr.unmergedMap, mr.tokenFile = m, n.TokenFile
	mr.ownMap = len(n.intents.entries.Values(poolstate.PoolPrefix)) > 0
	mr.registry.setMap(m)
	mr.registry.requestPlan()
}

// MergeNewest merges the operator settings and the lost indexers from a newly read pool map. It reports whether
// there was such a map.
func (mr *MapReader) MergeNewest() bool {
	mr.registry.mu.Lock()
	m, tokenFile := mr.unmergedMap, mr.tokenFile
	mr.registry.mu.Unlock()
	if m != nil {
		mr.cfg.MergeMap(m, tokenFile)
	}
	mr.registry.mu.Lock()
	defer mr.registry.mu.Unlock()
	mr.mapMerged = true
	if m != nil {
		mr.lost.addFromMap(m, mr.ownMap, time.Now())
	}
	if mr.unmergedMap == m {
		mr.unmergedMap = nil
	}
	return m != nil
}

// hasAllSettings reports whether the assigner can assume that it has all operator settings. If the intents file was
// lost, the only copy of the settings may be on an unresponsive member. In that case, hasAllSettings returns false
// until that member responds or is found in a pool map. It ignores members for which include returns false. The caller
// holds Registry.mu.
func (mr *MapReader) hasAllSettings(include func(*Member) bool) bool {
	return !mr.cfg.Requests.Lost() || mr.unmergedMap == nil && !slices.ContainsFunc(mr.registry.members, func(n *Member) bool {
		return n.mapRead.oldUnread && n.facts == nil && !n.isDuplicate() && stateAfter(n.poll.err) == StateDown && include(n)
	})
}

// mapsRead reports whether the pool maps stored at the responding members have been read and merged. Until then, the
// assigner must not overwrite them with a new map.
func (mr *MapReader) mapsRead(now time.Time) bool {
	mr.registry.mu.Lock()
	defer mr.registry.mu.Unlock()
	unread := func(n *Member) bool { return n.mapRead.oldUnread && n.acceptsSteps(now) && !n.facts.Plain }
	return mr.mapMerged && mr.unmergedMap == nil && !slices.ContainsFunc(mr.registry.members, unread)
}

// nextMapVersion returns the version for a new map or patch. The caller holds Registry.mu.
func (mr *MapReader) nextMapVersion(now time.Time) uint64 {
	for _, n := range mr.registry.members {
		// An indexer ignores a map with a lower version than the one it stores. Versions are timestamps, and the stored
		// map may come from an assigner whose clock is ahead, so continue from the highest version.
		if n.facts != nil && n.facts.Node.PoolMapVersion < maxMapVersion {
			mr.version = max(mr.version, n.facts.Node.PoolMapVersion)
		}
	}
	mr.version = max(mr.version+1, uint64(now.UnixMilli()))
	return mr.version
}

package pool

import (
	"context"
	"reflect"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// This file keeps the progress in the stored pool maps current without rewriting them. A patch has all entries that differ from the last
// complete map, so each patch replaces the previous one.

// maxPatchShare is the fraction of the entries above which the complete map is written instead of a patch.
const maxPatchShare = 0.25

// writtenMap describes the pool map that this assigner last wrote. The semaphore MapWriter.writingMap guards it.
type writtenMap struct {
	base    uint64             // version of the complete map
	version uint64             // version of the last patch, or base
	facts   map[peer.ID]*Facts // the state of each member in the complete map
	patched []admin.MappedMember
}

// refreshMap records the progress of publishers in the stored maps. It reports false if a complete map must be written instead.
func (mw *MapWriter) refreshMap(ctx context.Context) bool {
	select {
	case mw.writingMap <- struct{}{}:
		defer func() { <-mw.writingMap }()
	case <-ctx.Done():
		return false
	}
	if active, _ := mw.cfg.Active(); !active || !mw.mapReader.mapsRead(time.Now()) {
		return false
	}
	patch, patchers, ok := mw.newPatch(time.Now())
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, mw.cfg.CallTimeout)
	defer cancel()
	_, errs := fetch.All(patchers, len(patchers), func(ix admin.PoolMapPatcher) (struct{}, error) {
		return struct{}{}, ix.PatchPoolMap(ctx, mw.written.base, patch)
	})
	for _, err := range errs {
		if err != nil {
			mw.cfg.Logger.Debug("cannot patch the pool map (the saved publisher assignments); writing all of it", "err", err)
			return false
		}
	}
	mw.written.version, mw.written.patched = patch.Version, patch.Members
	return true
}

// newPatch returns a patch and the members to send it to. It reports false if no patch can make the stored maps current.
func (mw *MapWriter) newPatch(now time.Time) (patch admin.PoolMap, patchers []admin.PoolMapPatcher, ok bool) {
	mw.registry.mu.Lock()
	defer mw.registry.mu.Unlock()
	entries, changed := 0, 0
	for _, n := range mw.registry.members {
		if n.facts == nil {
			continue
		}
		publishers, ok := changedEntries(mw.written.facts[n.facts.ID], n.facts)
		if !ok {
			return patch, nil, false
		}
		patch.Members = append(patch.Members, mw.mapped(n, n.facts.only(publishers), now))
		entries += len(n.facts.Roles)
		changed += len(publishers)
		if !n.up() || n.facts.Plain {
			continue
		}
		if n.facts.Node.PoolMapVersion != mw.written.version {
			return patch, nil, false // it has lost the map, or has another assigner's
		}
		patcher, ok := n.indexer.(admin.PoolMapPatcher)
		if !ok {
			return patch, nil, false
		}
		patchers = append(patchers, patcher)
	}
	if len(patchers) == 0 || len(patch.Members) != len(mw.written.facts) || float64(changed) > maxPatchShare*float64(entries) {
		return patch, nil, false
	}
	// A patch is sent even if nothing has changed, to find the members that cannot store it. It then keeps its version, so that the
	// other assigner does not read the map again.
	patch.Version, patch.Time, patch.Assigner = mw.written.version, now, mw.cfg.ID
	if !reflect.DeepEqual(patch.Members, mw.written.patched) {
		patch.Version = mw.mapReader.nextMapVersion(now)
	}
	return patch, patchers, true
}

// changedEntries returns the publishers whose entries in the map differ between two states of a member. It reports false if there is no
// earlier state, or if publishers were added or removed.
func changedEntries(before, after *Facts) (publishers []peer.ID, ok bool) {
	if before == nil {
		return nil, false
	}
	for _, id := range after.changedSince(&before.roleSet) {
		was, is := before.Role(id), after.Role(id)
		if was == nil || is == nil {
			return nil, false
		}
		if !reflect.DeepEqual(before.mappedRole(was), after.mappedRole(is)) {
			publishers = append(publishers, id)
		}
	}
	return publishers, true
}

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

// writtenMap describes the pool map that this assigner last wrote. The semaphore Pool.writingMap guards it.
type writtenMap struct {
	base    uint64             // version of the complete map
	version uint64             // version of the last patch, or base
	facts   map[peer.ID]*Facts // the state of each member in the complete map
	patched []admin.MappedMember
}

// refreshMap records the progress of publishers in the stored maps. It reports false if a complete map must be written instead.
func (p *Pool) refreshMap(ctx context.Context) bool {
	select {
	case p.writingMap <- struct{}{}:
		defer func() { <-p.writingMap }()
	case <-ctx.Done():
		return false
	}
	if active, _ := p.cfg.Active(); !active || !p.mapsRead(time.Now()) {
		return false
	}
	patch, patchers, ok := p.newPatch(time.Now())
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	_, errs := fetch.All(patchers, len(patchers), func(ix admin.PoolMapPatcher) (struct{}, error) {
		return struct{}{}, ix.PatchPoolMap(ctx, p.written.base, patch)
	})
	for _, err := range errs {
		if err != nil {
			p.cfg.Logger.Debug("cannot patch the pool map (the saved publisher assignments); writing all of it", "err", err)
			return false
		}
	}
	p.written.version, p.written.patched = patch.Version, patch.Members
	return true
}

// newPatch returns a patch and the members to send it to. It reports false if no patch can make the stored maps current.
func (p *Pool) newPatch(now time.Time) (patch admin.PoolMap, patchers []admin.PoolMapPatcher, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entries, changed := 0, 0
	for _, n := range p.members {
		if n.facts == nil {
			continue
		}
		publishers, ok := changedEntries(p.written.facts[n.facts.ID], n.facts)
		if !ok {
			return patch, nil, false
		}
		patch.Members = append(patch.Members, p.mapped(n, n.facts.only(publishers), now))
		entries += len(n.facts.Roles)
		changed += len(publishers)
		if !n.up() || n.facts.Plain {
			continue
		}
		if n.facts.Node.PoolMapVersion != p.written.version {
			return patch, nil, false // it has lost the map, or has another assigner's
		}
		patcher, ok := n.indexer.(admin.PoolMapPatcher)
		if !ok || n.facts.cursor == "" { // patches and cursors are from the same release
			return patch, nil, false
		}
		patchers = append(patchers, patcher)
	}
	if len(patchers) == 0 || len(patch.Members) != len(p.written.facts) || float64(changed) > maxPatchShare*float64(entries) {
		return patch, nil, false
	}
	// A patch is sent even if nothing has changed, to find the members that cannot store it. It then keeps its version, so that the
	// other assigner does not read the map again.
	patch.Version, patch.Time, patch.Assigner = p.written.version, now, p.cfg.ID
	if !reflect.DeepEqual(patch.Members, p.written.patched) {
		patch.Version = p.nextMapVersion(now)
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

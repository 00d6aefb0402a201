package pool

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/wait"
)

// This file reads the pool map, a snapshot of all members and their roles that the active assigner stores at the
// indexers. A restarted or standby assigner uses it to learn the roles of unresponsive and lost indexers.

// maxMapVersion is the exclusive upper limit for a valid pool map version.
const maxMapVersion = 1 << 62

// mapReadCalls is the timeout for reading a pool map, as a multiple of the call timeout. The map of a large pool has
// tens of megabytes.
const mapReadCalls = 4

// mapProgress tracks the replication of the pool map to and from one member.
type mapProgress struct {
	oldUnread   bool   // a pool map from before this assigner started may still have to be read from the member
	rewritten   bool   // the version of the pool map that the member stores has changed between two polls
	readVersion uint64 // version of the pool map that was last read from the member

	sentRoster string  // identifies the member list in the last pool map that was sent to the member
	failure    failure // of the last write
	// startedAtLastWrite is the start time that the indexer's process had when the pool map was last written. If the
	// current start time differs, the indexer has restarted since then.
	startedAtLastWrite time.Time
}

// readMap reads the pool map that member n stores, in two cases:
//
//   - The map may date from before this assigner started (oldMapUnread is true).
//   - The other assigner has rewritten the map.
//
// previous and current are the results of the member's last two polls. After an error, the next poll retries.
func (p *Pool) readMap(ctx context.Context, n *Member, ix Client, previous, current *Facts, oldMapUnread bool) {
	version := current.Node.PoolMapVersion
	p.mu.Lock()
	// A new member may store a map from another pool, so a high version number alone is no reason to read its map. But
	// if the version changes between two polls, the map is current: a running assigner has just written it.
	n.poolMap.rewritten = previous != nil && previous.ID == current.ID && (n.poolMap.rewritten || version != previous.Node.PoolMapVersion)
	rewritten := n.poolMap.rewritten && version > p.version && version != n.poolMap.readVersion && !p.readingMap
	if rewritten {
		p.readingMap = true
	}
	p.mu.Unlock()
	if !oldMapUnread && !rewritten {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mapReadCalls*p.cfg.CallTimeout)
	defer cancel()
	m, err := ix.PoolMap(ctx)
	read := err == nil || isUnsupported(err)
	if read {
		if m, err = poolmap.Unpack(m); err != nil {
			p.cfg.Logger.Warn("ignoring a damaged pool map (the saved publisher assignments)", "url", n.url, "err", err)
			m = admin.PoolMap{}
		}
		p.adoptMap(n, &m, rewritten, time.Now())
	} else {
		p.cfg.Logger.Debug("cannot read the pool map (the saved publisher assignments)", "url", n.url, "err", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if rewritten {
		p.readingMap = false
	}
	if read {
		n.poolMap.readVersion = version
	}
}

// ignoreMap records that the pool map which n stores is from another pool.
func (p *Pool) ignoreMap(n *Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.poolMap.oldUnread, n.poolMap.rewritten = false, false
}

// adoptMap starts to use the pool map that was read from member n, if it is the newest map so far. It ignores maps that
// this process has written. A map is accepted only if it was written before this assigner started, or by the other
// assigner.
func (p *Pool) adoptMap(n *Member, m *admin.PoolMap, rewritten bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	oldMapUnread, known := n.poolMap.oldUnread, uint64(0)
	n.poolMap.oldUnread = false
	if p.newestMap != nil {
		known = p.newestMap.Version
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
	p.newestMap, p.version = m, max(p.version, m.Version)
	p.unmergedMap, p.tokenFile = m, n.TokenFile
	p.ownMap = len(n.intents.entries.Values(poolstate.PoolPrefix)) > 0
	for _, n := range p.members {
		p.applyMap(n)
	}
	wait.Wake(p.replan)
}

// mergeNewestMap merges the operator settings and the lost indexers from a newly read pool map. It reports whether
// there was such a map.
func (p *Pool) mergeNewestMap() bool {
	p.mu.Lock()
	m, tokenFile := p.unmergedMap, p.tokenFile
	p.mu.Unlock()
	if m != nil {
		p.cfg.MergeMap(m, tokenFile)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mapMerged = true
	if m != nil {
		p.addLostMembersFromMap(m, time.Now())
	}
	if p.unmergedMap == m {
		p.unmergedMap = nil
	}
	return m != nil
}

// Restarted makes the pool read all members and their pool maps again before it plans. It is called when the assigner
// becomes active or passive.
func (p *Pool) Restarted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		n.poolMap.oldUnread = n.movedID == "" // if the indexer has moved, its map is read at the new address
	}
	p.refresh(time.Now())
}

// assumedRestartingUntil handles a member n that has never been polled successfully. In Kubernetes, a restarted indexer
// returns at a different address, and so looks like a new member. While a known indexer is in a planned restart, the
// pool therefore assumes that n is that indexer. The result is the time at which this assumption ends, or zero if it
// does not apply.
//
// The assumption is safe only if n cannot have any content of its own. That is certain if n is not in the newest pool
// map, or if n joined after this assigner started, unless n stands for a machine that is being restored. The caller holds mu.
func (p *Pool) assumedRestartingUntil(n *Member, now time.Time) (until time.Time) {
	if n.facts != nil || n.poolMap.oldUnread && p.newestMap == nil || lost.IsUnrestored(n.Admin) {
		return until
	}
	held := func(t time.Time) {
		if t.After(now) && t.After(until) {
			until = t
		}
	}
	for _, other := range p.members {
		if other.facts != nil && !other.up() {
			held(other.facts.HeldUntil)
			held(other.facts.awayUntil)
		}
	}
	for i := 0; p.newestMap != nil && i < len(p.newestMap.Members); i++ {
		if m := &p.newestMap.Members[i]; p.byID(m.ID) == nil {
			held(m.HeldUntil)
			held(m.AwayUntil)
		}
	}
	return until
}

// hasAllSettings reports whether the assigner can assume that it has all operator settings. If the intents file was
// lost, the only copy of the settings may be on an unresponsive member. In that case, hasAllSettings returns false
// until that member responds or is found in a pool map. It ignores members for which include returns false. The caller
// holds mu.
func (p *Pool) hasAllSettings(include func(*Member) bool) bool {
	return !p.cfg.Requests.Lost() || p.unmergedMap == nil && !slices.ContainsFunc(p.members, func(n *Member) bool {
		return n.poolMap.oldUnread && n.facts == nil && !n.isDuplicate() && stateAfter(n.poll.err) == StateDown && include(n)
	})
}

// forgetMapped deletes the entry of a departed member from the pool map that was last read, if a poll has superseded it. That map can
// be as old as this assigner. It would otherwise describe the next indexer at the same address, and so bring back the departed one as
// lost. The caller holds mu.
func (p *Pool) forgetMapped(n *Member) {
	if p.newestMap == nil || n.facts == nil || n.fromMap {
		return
	}
	m := *p.newestMap
	m.Members = slices.DeleteFunc(slices.Clone(m.Members), func(mapped admin.MappedMember) bool { return mapped.Admin == n.Admin })
	p.newestMap = &m
}

// applyMap fills in the state of member n from the pool map, if n has never been polled. The caller holds mu.
func (p *Pool) applyMap(n *Member) {
	if p.newestMap == nil || n.facts != nil && !n.fromMap {
		return
	}
	for _, m := range p.newestMap.Members {
		if m.Admin != n.Admin || m.ID == "" || cmp.Or(p.byID(m.ID), n) != n {
			// Skip entries for other members, entries without an ID, and IDs that another member already has.
			continue
		}
		n.facts, n.fromMap, n.movedID = FactsOf(m), true, ""
		p.cfg.Logger.Info("indexer has not responded yet; using its saved publisher assignments from the pool map",
			"indexer", m.ID, "url", m.Admin, "publishers", len(m.Publishers), "of", p.newestMap.Time)
	}
}

// noteMapped records that a pool map which lists the given members has been sent to the indexers.
func (p *Pool) noteMapped(members []Seen) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range members {
		if n := p.byID(m.ID()); n != nil && m.Up {
			n.poolMap.startedAtLastWrite = m.Facts.Node.Started
		}
	}
}

// hasUnmappedOffChain reports whether the pool map must be written before an assignment. That is the case if both of
// these are true:
//
//   - Some member has content that cannot be fetched from the publisher, such as an import or the part of a chain behind a gap.
//   - Some member has started or restarted since the pool map was last written.
//
// The map tells a new owner which indexers it can copy a publisher's content from. Without the map, the new owner would
// only fetch the chain from the publisher, and would miss that content.
func (p *Pool) hasUnmappedOffChain() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	unmapped := func(n *Member) bool { return n.up() && !n.poolMap.startedAtLastWrite.Equal(n.facts.Node.Started) }
	hasOffChain := func(n *Member) bool {
		return n.up() && slices.ContainsFunc(n.facts.Roles, func(r *admin.PublisherRole) bool { return r.OffChain || r.Gaps > 0 })
	}
	return slices.ContainsFunc(p.members, unmapped) && slices.ContainsFunc(p.members, hasOffChain)
}

// Version returns a counter that increases whenever the state of a member or the operator settings change.
func (p *Pool) Version() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.currentVersion()
}

// currentVersion is like Version, but the caller must hold mu.
func (p *Pool) currentVersion() uint64 { return p.changeCount + p.cfg.Requests.Changes() }

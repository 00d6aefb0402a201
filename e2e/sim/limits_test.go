package sim

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
)

// knownLimit names a situation in which one of the properties in the package comment cannot hold. A simulation continues after a
// violation that a known limit explains, so that the limit cannot mask a later bug. Each limit has a script in testdata/limits that
// reproduces it. If that script no longer causes the violation, TestLimits fails, and the limit should be removed.
type knownLimit string

const (
	// undecidedFork occurs when the replicas have seen different branches of a chain, and the publisher no longer shows which one is
	// current. Advertisements have no timestamps, so choosing either branch could bring back removed content. Each replica keeps its
	// branch, and health reports the conflict.
	undecidedFork knownLimit = "undecided-fork"
	// lossAfterFork occurs when a disk is destroyed or damaged after a fork that crosses a handoff, before the pool has copied the
	// abandoned branch. Each indexer then has another part of that branch, and the parts are compared by name. Nothing shows that the
	// other indexers have the lost part, so the operator must remove the lost indexer or replace the disk, as health asks.
	lossAfterFork knownLimit = "loss-after-fork"
	// checkpointBeyondSource occurs when a frozen indexer has read past an advertisement whose entries no replica can fetch, and the
	// publisher is dead when the freeze ends. The indexer has forgotten the removals below its checkpoint, so it merges the skipped
	// content only from a replica whose checkpoint is as high, and there is none. Health reports the replica that is behind.
	checkpointBeyondSource knownLimit = "checkpoint-beyond-source"
	// contentBeyondHolder occurs when an owner is closed after it has applied advertisements out of order, no other owner fetches those
	// before the publisher dies, and their blocks are in no cache. The holder has skipped other advertisements below its checkpoint, so
	// it cannot be the source of a merge. That content keeps one replica. Health reports this, and the holder is not released.
	contentBeyondHolder knownLimit = "content-beyond-holder"
)

// explain returns the known limit that accounts for a violation, or "" if there is none. The caller must hold world.mu.
func (w *world) explain(v violation) knownLimit {
	switch v.property {
	case indexedIsFound:
		return w.explainMiss(v.machine, v.record, v.sent)
	case removedIsGone:
		return w.explainStaleHit(v.machine, v.record, v.sent)
	case healthyIsRedundant:
		return v.known // the probe decides that before it crashes anything
	case recovers:
		if w.shape.serve > 0 && !w.shape.overlapping {
			return ""
		}
		undecided := func(p *publisher) bool { return p.isUndecided() && (v.record == nil || v.record.publisher == p) }
		if slices.ContainsFunc(w.publishers, undecided) {
			return undecidedFork
		}
		lostAfterFork := func(p *publisher) bool { return p.lostAfterFork }
		staysDamaged := slices.ContainsFunc(w.machines, func(m *machine) bool { return m.member && m.damaged }) // and takes no replicas
		if (v.record == nil || staysDamaged) && slices.ContainsFunc(w.publishers, lostAfterFork) {
			return lossAfterFork
		}
		beyondSource := func(p *publisher) bool {
			stuck := p.host == nil && slices.ContainsFunc(p.chain, func(a *ad) bool { return a.reported.IsZero() })
			return stuck && (v.record == nil || v.record.publisher == p) && slices.ContainsFunc(w.machines, p.hasSkippedContentAt)
		}
		if slices.ContainsFunc(w.publishers, beyondSource) {
			return checkpointBeyondSource
		}
		beyondHolder := func(p *publisher) bool {
			unavailable := p.host == nil && w.shape.uncached
			return unavailable && (v.record == nil || v.record.publisher == p) && slices.ContainsFunc(w.machines, p.hasContentBeyondRangesAt)
		}
		if slices.ContainsFunc(w.publishers, beyondHolder) {
			return contentBeyondHolder
		}
	}
	return ""
}

// isUndecided reports whether p has forked, and no longer serves all of its chain. The caller must hold world.mu.
func (p *publisher) isUndecided() bool {
	return !p.forked.IsZero() && (p.host == nil || len(p.only) > 0)
}

// hasSkippedContentAt reports whether m is an unfrozen owner of p that has yet to fetch content that it has skipped. The caller must
// hold world.mu.
func (p *publisher) hasSkippedContentAt(m *machine) bool {
	chain := m.ingestedChain(p)
	return chain != nil && chain.Unsure
}

// hasContentBeyondRangesAt reports whether m is a holder of p that has content beyond its ranges. The caller must hold world.mu.
func (p *publisher) hasContentBeyondRangesAt(m *machine) bool {
	if !m.member || m.proc == nil {
		return false
	}
	report, err := m.proc.indexer.Roles().Coverage(context.Background())
	beyond := func(c admin.CoveredPublisher) bool { return c.Publisher == p.id && len(c.Also) > 0 }
	return err == nil && slices.ContainsFunc(report.Publishers, beyond)
}

// ingestedChain returns what a running member reports about p, or nil unless it is an owner that is not frozen. It bypasses the network.
func (m *machine) ingestedChain(p *publisher) *admin.CoveredPublisher {
	if !m.member || m.proc == nil {
		return nil
	}
	report, err := m.proc.indexer.Roles().Coverage(context.Background())
	i := slices.IndexFunc(report.Publishers, func(c admin.CoveredPublisher) bool { return c.Publisher == p.id && c.Role == admin.RoleOwner })
	if err != nil || report.Frozen || i < 0 {
		return nil
	}
	return &report.Publishers[i]
}

func (w *world) recentlyImpaired(m *machine) bool {
	return m.member && (w.isImpaired(m) || time.Since(m.impaired) < time.Minute)
}

// noteLossAfterFork is called when the disk of an indexer is destroyed or damaged. The caller must hold world.mu.
func (w *world) noteLossAfterFork(lost *machine) {
	copiedWithin := noticeWithin
	if slices.ContainsFunc(w.machines, func(m *machine) bool { return m != lost && w.recentlyImpaired(m) }) {
		copiedWithin += assigner.DefaultGrace // the pool waits for that indexer before it chooses another target
	}
	for _, p := range w.publishers {
		p.lostAfterFork = p.lostAfterFork || time.Since(p.forked) < copiedWithin
	}
}

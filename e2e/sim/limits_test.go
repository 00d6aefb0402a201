package sim

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/fanout"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// knownLimit names a situation in which one of the properties in the package comment cannot hold. A simulation continues after a
// violation that a known limit explains, so that the limit cannot mask a later bug. Each limit has a script in testdata/limits that
// reproduces it. If that script no longer causes the violation, TestLimits fails, and the limit should be removed from this file.
type knownLimit string

const (
	// undecidedFork occurs when the replicas have seen different branches of a chain, and the publisher no longer shows which one is
	// current. Advertisements have no timestamps, so choosing either branch could bring back removed content. Each replica keeps its
	// branch, and health reports the conflict.
	undecidedFork knownLimit = "undecided-fork"
	// skipWithoutComparison occurs when an operator tells one replica to skip an advertisement while the only indexer that has the
	// advertisement is unreachable. The purpose of the command is to give up content, so the replica obeys. The pool then considers
	// that replica complete, although it lacks the content.
	skipWithoutComparison knownLimit = "skip-without-comparison"
	// clonedIdentity occurs when two indexers run with the same identity, which the manual forbids. The pool cannot tell their reports
	// apart, and sends announces to only one of them, so the other misses removals and new content. If the up-to-date indexer then
	// stops, the assigner mistakes the stale one for the same indexer at a new address with an older disk. So does a frontend that has
	// not seen both running. Any content without another replica is lost.
	clonedIdentity knownLimit = "cloned-identity"
	// partialPartition occurs when an indexer misses a removal and cannot get it from a replica either. A daemon that cannot reach the
	// indexer assumes that it has crashed, and reports the removal as indexed. Frontends that can reach the indexer continue to query
	// it for up to a minute, and return the removed content. To avoid this, the pool would have to delay every report by that minute
	// whenever an indexer really crashes.
	partialPartition knownLimit = "partial-partition"
	// isolatedFrontend occurs when a partition separates a frontend from a running indexer, and from all assigners that can reach that
	// indexer. If the indexer's side then reports an advertisement as indexed, the frontend does not learn of it, because each side
	// assumes that the other has crashed. To avoid this, either lookups would have to fail or the pool would have to stop reporting
	// whenever a zone is really lost.
	isolatedFrontend knownLimit = "isolated-frontend"
	// unheardFrontend occurs when a frontend has been unable to reach any assigner since that assigner started. The assigners then do not
	// know that it exists, so their health does not reflect its lookups. The frontend's own health does.
	unheardFrontend knownLimit = "unheard-frontend"
	// successiveOutages occurs when one part of the pool reports an advertisement while the rest is down, and then fails completely
	// before the rest returns. No running machine has ever heard of the advertisement, so the pool cannot tell this from a power loss
	// after which one zone stays off. To avoid it, every miss would have to be inconclusive until all machines have returned.
	successiveOutages knownLimit = "successive-outages"
	// forkDuringBacklog occurs when an indexer fails after it has applied advertisements beyond its checkpoint, and the chain forks to
	// a shorter branch. The indexer's last report gives only the number of those advertisements. The pool therefore cannot tell
	// whether they were on the abandoned branch, which the other replica has too, or are newer ones that only the failed indexer has.
	// Misses are inconclusive until the indexer returns, or the chain has regained its length.
	forkDuringBacklog knownLimit = "fork-during-backlog"
	// indispensableStaleIndexer occurs when an indexer cannot apply a removal, and no working indexer has the rest of its content of
	// that publisher. Frontends then serve its results, because they cannot tell which of them were removed. The alternative would be
	// to hide all of that content, or never to report the publisher's advertisements.
	indispensableStaleIndexer knownLimit = "indispensable-stale-indexer"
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
	// lostRemoval occurs when an indexer's disk is reverted or destroyed, and no other indexer that had the content has applied its
	// removal. The only record of the removal is then lost, and the content reappears until the publisher serves the removal again.
	lostRemoval knownLimit = "lost-removal"
)

// refetchedWithin is how long a removal may take to reach clients once an indexer can fetch it again. Most of that is the frontends' cache.
const refetchedWithin = 2 * fanout.DefaultCacheFor

// explain returns the known limit that accounts for a violation, or "" if there is none. The caller must hold world.mu.
func (w *world) explain(v violation) knownLimit {
	if w.shape.serve > 0 {
		return w.explainForServe(v)
	}
	switch v.property {
	case indexedIsFound:
		if v.machine.missedReportOf(v.record.added) {
			return isolatedFrontend
		}
		if w.hasOutlivedWitnessesOf(v.record.added) {
			return successiveOutages
		}
		replacesOriginal := func(m *machine) bool { return m.member && m.cloneOf != nil && m.cloneOf.proc == nil }
		if slices.ContainsFunc(w.machines, replacesOriginal) && len(w.holders(v.record)) == 0 {
			return clonedIdentity
		}
		p := v.record.publisher
		cannotCompare := func(m *machine) bool { return w.recentlyImpaired(m) || m.member && w.isCutFromAnIndexer(m) }
		if p.skipped && !p.serves(v.record.added) && slices.ContainsFunc(w.machines, cannotCompare) {
			return skipWithoutComparison
		}
	case removedIsGone:
		if v.machine.missedReportOf(v.record.removal) {
			return isolatedFrontend
		}
		if w.hasOutlivedWitnessesOf(v.record.removal) {
			return successiveOutages
		}
		// The original needs time to catch up after its clone has stopped.
		isRecentClone := func(m *machine) bool {
			return m.cloneOf != nil && (m.member || m.proc != nil || time.Since(m.impaired) < holdings.RelayedAfter)
		}
		if slices.ContainsFunc(w.machines, isRecentClone) {
			return clonedIdentity
		}
		if removal := v.record.removal; removal.partitioned && time.Since(removal.reported) < holdings.RelayedAfter {
			return partialPartition
		}
		p := v.record.publisher
		unfetchable := !p.serves(v.record.removal) || time.Since(p.revived) < refetchedWithin
		hasLostIt := func(m *machine) bool {
			return m.reverted.After(v.record.removal.reported) && !m.witnessed[v.record.publisher.id] &&
				(time.Since(m.reverted) < time.Minute || w.recentlyImpaired(m) || unfetchable)
		}
		if slices.ContainsFunc(w.holders(v.record), hasLostIt) || v.record.removalLost && unfetchable {
			return lostRemoval
		}
		// A frontend can still have the content in its cache after the indexer has applied the removal again.
		hasJustLostIt := func(m *machine) bool { return hasLostIt(m) && time.Since(m.reverted) < refetchedWithin }
		if len(w.holders(v.record)) == 0 && slices.ContainsFunc(w.machines, hasJustLostIt) {
			return lostRemoval
		}
		if p.isUndecided() {
			return undecidedFork
		}
		if unfetchable && !slices.ContainsFunc(w.machines, v.record.removalIsReadByOwner) {
			return indispensableStaleIndexer
		}
		if slices.ContainsFunc(w.holders(v.record), func(m *machine) bool { return w.isStaleAndIndispensable(m, v.record.publisher) }) {
			return indispensableStaleIndexer
		}
	case healthyIsRedundant:
		if v.machine.unheard {
			return unheardFrontend
		}
		if slices.ContainsFunc(w.publishers, func(p *publisher) bool { return p.shortened && p.hadBacklogAt(w.probed) }) {
			return forkDuringBacklog
		}
	case recovers:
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

// explainForServe is explain for a pool of signpost serve. Its histories have one fault at a time, so only one limit applies: what is
// reported on one side of a partition is unknown on the other.
func (w *world) explainForServe(v violation) knownLimit {
	var missed *ad
	switch v.property {
	case indexedIsFound:
		missed = v.record.added
	case removedIsGone:
		missed = v.record.removal
	default:
		return ""
	}
	if missed.reporter != v.machine && (v.machine.missedReportOf(missed) || missed.reporter.missedReportOf(missed)) {
		return isolatedFrontend
	}
	return ""
}

// polledWithin is how long a frontend needs to poll a machine that has started.
const polledWithin = holdings.PollEvery + holdings.PollWithin

// hasOutlivedWitnessesOf reports whether all witnesses of a have stopped, and another indexer has started or resumed since. That
// lasts until the frontends have polled a witness that returns. The caller must hold world.mu.
func (w *world) hasOutlivedWitnessesOf(a *ad) bool {
	canTell := func(m *machine) bool {
		return m.proc != nil && (!m.proc.started.After(a.reported) || time.Since(m.proc.started) > polledWithin)
	}
	missedIt := func(m *machine) bool { return !slices.Contains(a.witnesses, m) }
	return len(a.witnesses) > 0 && !slices.ContainsFunc(a.witnesses, canTell) && slices.ContainsFunc(w.running(indexerKind), missedIt)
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

// removalIsReadByOwner reports whether m ingests the record's publisher, and has read the chain as far as the removal. Only such an
// indexer can pass the removal on once the publisher is gone. The caller must hold world.mu.
func (r *record) removalIsReadByOwner(m *machine) bool {
	chain := m.ingestedChain(r.publisher)
	if chain == nil || time.Since(m.proc.started) < refetchedWithin {
		return false // frontends learn of a restarted indexer only at their next poll
	}
	// Advertisements beyond a gap have no known height, so any of them may be the removal.
	return chain.Above > 0 || holdings.Walked(chain) > uint64(slices.Index(r.publisher.chain, r.removal))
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

// isStaleAndIndispensable reports whether an indexer cannot apply changes, and either the publisher has only one replica, or the indexer
// has content of it that no working indexer has. The caller must hold world.mu.
func (w *world) isStaleAndIndispensable(m *machine, p *publisher) bool {
	hasOnlyCopy := func(r *record) bool {
		works := func(other *machine) bool { return other != m && !w.recentlyImpaired(other) }
		return r.publisher == p && r.removal == nil && m.has(r) && !slices.ContainsFunc(w.holders(r), works)
	}
	return (w.recentlyImpaired(m) || m.awaitsRetry(p)) && (w.wantedReplicas(p) == 1 || slices.ContainsFunc(w.records, hasOnlyCopy))
}

// longestSyncBackoff is the default of ingest.Config.RetryMax.
const longestSyncBackoff = 5 * time.Minute

// awaitsRetry reports whether a fault made m's last request to p fail, and m's backoff may not have ended since. The caller must hold
// world.mu.
func (m *machine) awaitsRetry(p *publisher) bool {
	chain := m.ingestedChain(p)
	return chain != nil && chain.Unreachable && time.Since(m.impaired) < longestSyncBackoff
}

// hadBacklogAt reports whether, according to the reports that the frontends had at time t, the indexers had not finished ingesting p's
// chain. The caller must hold world.mu.
func (p *publisher) hadBacklogAt(t time.Time) bool {
	return slices.ContainsFunc(p.chain, func(a *ad) bool { return p.serves(a) && !a.reportedBefore(t.Add(-holdings.ReliedOn)) })
}

// isImpaired reports whether a fault keeps an indexer from applying changes. The caller must hold world.mu.
func (w *world) isImpaired(m *machine) bool {
	if m.proc == nil || m.hung || m.damaged || m.cloneOf != nil || m.unlisted && w.shape.poolFile {
		return true
	}
	// The assigner sends announces to only one of two indexers with the same identity, and that can be the clone.
	if slices.ContainsFunc(w.machines, func(clone *machine) bool { return clone.member && clone.cloneOf == m }) {
		return true
	}
	if state := m.proc.disk.State(); state != simdisk.Healthy && state != simdisk.NearlyFull {
		return true
	}
	return slices.ContainsFunc(w.publishers, func(p *publisher) bool { return w.net.IsCut(simnet.Link{From: m.addr, To: p.addr}) }) ||
		slices.ContainsFunc(w.running(assignerKind), func(a *machine) bool { return w.net.IsCut(simnet.Link{From: a.addr, To: m.addr}) })
}

func (w *world) recentlyImpaired(m *machine) bool {
	return m.member && (w.isImpaired(m) || time.Since(m.impaired) < time.Minute)
}

// isCutFromAnIndexer reports whether the network keeps a machine from reaching a running indexer. The caller must hold world.mu.
func (w *world) isCutFromAnIndexer(from *machine) bool {
	return slices.ContainsFunc(w.running(indexerKind), func(m *machine) bool { return w.net.IsCut(simnet.Link{From: from.addr, To: m.addr}) })
}

// isolation is the most recent period in which a frontend was cut off, as defined by isIsolated. Its end is zero while the frontend is
// still isolated.
type isolation struct {
	start, end time.Time
	members    []*machine // the machines that were members at the start
	unreached  []*machine // the running indexers that the frontend could not reach at the start
}

// noteIsolation records whether a step has started or ended the isolation of a frontend. The caller must hold world.mu.
func (f *machine) noteIsolation() {
	lasts := !f.isolation.start.IsZero() && f.isolation.end.IsZero()
	switch isolated := f.isIsolated(); {
	case f.kind() == serveKind: // only the step "isolate" starts its isolation
		if lasts && !f.w.isCutFromAnIndexer(f) {
			f.isolation.end = time.Now()
		}
	case isolated && !lasts:
		members := slices.DeleteFunc(slices.Clone(f.w.machines), func(m *machine) bool { return !m.member })
		unreached := slices.DeleteFunc(f.w.running(indexerKind), f.reaches)
		f.isolation = isolation{start: time.Now(), members: members, unreached: unreached}
	case !isolated && lasts && !f.isCutFromAnAssigner() && !f.cannotCatchUp():
		f.isolation.end = time.Now()
	}
}

// cannotCatchUp reports whether no running daemon can tell the frontend what it has missed during its isolation. That is the case if no
// assigner is running, and an indexer has joined during the isolation, or is still out of reach, or has stopped since the frontend last
// reached it.
func (f *machine) cannotCatchUp() bool {
	isNew := func(m *machine) bool { return m.member && !slices.Contains(f.isolation.members, m) }
	isSilent := func(m *machine) bool { return m.proc == nil || !f.reaches(m) }
	return len(f.w.running(assignerKind)) == 0 &&
		(slices.ContainsFunc(f.w.machines, isNew) || slices.ContainsFunc(f.isolation.unreached, isSilent))
}

// noteReachedAssigners records the running assigners that the frontend can reach. The caller must hold world.mu.
func (f *machine) noteReachedAssigners() {
	for _, a := range f.w.running(assignerKind) {
		if f.proc != nil && !f.w.net.IsCut(simnet.Link{From: f.addr, To: a.addr}) {
			if a.proc.heardOf == nil {
				a.proc.heardOf = make(map[*machine]bool)
			}
			a.proc.heardOf[f] = true
		}
	}
}

// noteProbe records the state of the pool at the moment before a probe crashes machines. The caller must hold world.mu.
func (w *world) noteProbe() {
	w.probed = time.Now()
	for _, f := range w.running(frontendKind) {
		f.noteReachedAssigners()
		f.unheard = !slices.ContainsFunc(w.running(assignerKind), func(a *machine) bool { return a.proc.heardOf[f] })
	}
}

// isCutFromAnAssigner reports whether a fault keeps the frontend from asking a running assigner about the indexers that have stopped.
func (f *machine) isCutFromAnAssigner() bool {
	isCut := func(a *machine) bool { return f.hung || f.w.net.IsCut(simnet.Link{From: f.addr, To: a.addr}) }
	return slices.ContainsFunc(f.w.running(assignerKind), isCut)
}

// isIsolated reports whether there is an indexer that some assigners can reach, while the frontend can reach neither that indexer nor
// those assigners.
func (f *machine) isIsolated() bool {
	w := f.w
	return slices.ContainsFunc(w.running(indexerKind), func(ix *machine) bool {
		relays := slices.DeleteFunc(w.running(assignerKind), func(a *machine) bool { return !a.reaches(ix) })
		return !f.reaches(ix) && len(relays) > 0 && !slices.ContainsFunc(relays, f.reaches)
	})
}

// reaches reports whether neither machine hangs, and the network carries m's requests to the other.
func (m *machine) reaches(other *machine) bool {
	return !m.hung && !other.hung && !m.w.net.IsCut(simnet.Link{From: m.addr, To: other.addr})
}

// missedReportOf reports whether isolation may have kept the frontend from learning of an advertisement. That is the case if the pool
// reported the advertisement after the frontend's last poll, and the isolation has not ended or ended too recently for another poll.
// The caller must hold world.mu.
func (f *machine) missedReportOf(a *ad) bool {
	start, end := f.isolation.start, f.isolation.end
	lastPoll := start.Add(-holdings.PollEvery - holdings.CoverageAge)
	return !start.IsZero() && a.reported.After(lastPoll) && (end.IsZero() || time.Since(end) < holdings.PollEvery+holdings.PollWithin)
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

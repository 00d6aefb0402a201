package sim

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file has the situations in which doc/reference/exceptions.md allows a wrong answer. Each check concerns the record and the
// frontend of that answer, and holds only while its cause lasts. It uses what the script has done, what the publishers have served and
// what the stores contain, and of the pool's reports only who is an owner. Callers of all functions must hold world.mu.

const (
	// cutOff means that an indexer with the change is running, but the network has kept the frontend from hearing of the change.
	cutOff knownLimit = "cut-off"
	// allDown means that the indexers with the change have stopped before the frontend could hear of it.
	allDown knownLimit = "all-down"
	// allLost means that the disks of all indexers with the change were destroyed, or replaced with older ones.
	allLost knownLimit = "all-lost"
)

const (
	// catchUpWithin is how long a pool may need to stop returning removed content, once nothing prevents that.
	catchUpWithin = holdings.RelayedAfter
	// longestSyncBackoff is the default of ingest.Config.RetryMax.
	longestSyncBackoff = 5 * time.Minute
)

// reviewExcuses brings a record's excuses up to date before an answer about it is judged.
func (w *world) reviewExcuses(f *machine, r *record, sent time.Time, got outcome) {
	if r.excused {
		w.reviewLoss(r, sent)
	}
	if got == found && r.removal.reportedBefore(sent) {
		w.noteStaleCause(f, r, sent)
	}
}

// explainMiss returns the situation in which a frontend may deny an indexed record to a lookup that was sent at the given time, or "".
func (w *world) explainMiss(f *machine, r *record, sent time.Time) knownLimit {
	hasOwnIdentity := func(x witness) bool { return !x.machine.sharesIdentity() }
	witnesses := r.added.witnesses
	switch {
	case r.excused:
		return allLost
	case len(witnesses) > 0 && !slices.ContainsFunc(witnesses, hasOwnIdentity) && len(w.holders(r)) == 0:
		return allLost // to the pool, the twin that still runs is the same indexer with an older disk
	}
	return f.explainIgnorance(r.added, sent)
}

// explainIgnorance returns the situation that has kept the frontend from hearing of a reported advertisement until time t, or "".
func (f *machine) explainIgnorance(a *ad, t time.Time) knownLimit {
	if len(a.witnesses) == 0 {
		return "" // the pool has reported what no indexer had
	}
	a.noteWitnesses(time.Now().Add(polledWithin))
	isUp := func(x witness) bool {
		return x.machine.proc != nil && t.Sub(x.machine.started) > polledWithin && x.since.Before(t)
	}
	switch {
	case f.mustKnowOf(a, t):
		return ""
	case slices.ContainsFunc(a.witnesses, isUp):
		return cutOff
	}
	return allDown
}

// staleCause is the last situation in which a frontend was allowed to return a removed record.
type staleCause struct {
	situation knownLimit
	seen      time.Time
}

// explainStaleHit returns the situation in which a frontend may return a removed record to a lookup that was sent at the given time, or
// "". The situation may have ended up to catchUpWithin earlier.
func (w *world) explainStaleHit(f *machine, r *record, sent time.Time) knownLimit {
	if cause := r.staleCauses[f]; sent.Sub(cause.seen) < catchUpWithin {
		return cause.situation
	}
	return ""
}

// noteStaleCause records the situation that now allows a frontend to return a removed record, if there is one.
func (w *world) noteStaleCause(f *machine, r *record, sent time.Time) {
	situation := f.explainIgnorance(r.removal, sent)
	for _, m := range w.holders(r) {
		switch {
		case situation != "" || !f.reaches(m):
		case f.dependsOn(m, r):
			situation = m.explainLag(f, r.removal)
		}
	}
	if situation == "" {
		return
	}
	if r.staleCauses == nil {
		r.staleCauses = make(map[*machine]staleCause)
	}
	r.staleCauses[f] = staleCause{situation, time.Now()}
}

// explainLag returns the situation that keeps a running indexer from applying a removal, and the frontend f from noticing that, or "". Only
// owners can tell them of the removal.
func (m *machine) explainLag(f *machine, removal *ad) knownLimit {
	informed := slices.DeleteFunc(m.w.members(), func(other *machine) bool {
		if !other.responds() || !other.hasOpenStore() {
			return true
		}
		isOwner := other.coverageOf(removal.record.publisher).Role == admin.RoleOwner
		return !isOwner || !other.hasApplied(removal) && !other.canFetch(removal)
	})
	isConnected := func(owner *machine) bool {
		canFollow := m.isWritable() && !m.hasDamagedFile() && !m.sharesIdentity() && !(m.unlisted && m.w.shape.poolFile)
		return canFollow && (owner == m || m.hasReachedFor(owner, polledWithin) && owner.isSound())
	}
	isSeenAhead := func(owner *machine) bool {
		return owner.hasApplied(removal) && owner.isSound() && f.hasReachedFor(owner, polledWithin)
	}
	hasLostDisk := func(x witness) bool { return !x.machine.diskLostAfter(x.since).IsZero() }
	switch {
	case slices.ContainsFunc(informed, isConnected), slices.ContainsFunc(informed, isSeenAhead):
		return ""
	case len(informed) > 0:
		return cutOff
	case slices.ContainsFunc(removal.witnesses, hasLostDisk):
		return allLost
	}
	return allDown
}

// canFetch reports whether nothing keeps an indexer from getting an advertisement from its publisher, and applying it. After a fault,
// the indexer's next request can be delayed by a backoff.
func (m *machine) canFetch(a *ad) bool {
	p := a.record.publisher
	if m.w.isImpaired(m) || !p.serves(a) || p.delay > 0 {
		return false
	}
	recovered := slices.MaxFunc([]time.Time{m.impaired, p.revived}, time.Time.Compare)
	if recovered.Before(a.published) {
		return true
	}
	hasRetried := p.lastRequest[m.addr].After(recovered) && time.Since(recovered) > polledWithin
	return hasRetried || time.Since(recovered) > longestSyncBackoff
}

// dependsOn reports whether the frontend cannot do without an indexer that still has a removed record. It can if the indexers that it
// reaches, and that have applied the removal, have all of the stale indexer's other content of that publisher.
func (f *machine) dependsOn(stale *machine, removed *record) bool {
	current := slices.DeleteFunc(f.w.members(), func(m *machine) bool {
		return !f.hasReachedFor(m, polledWithin) || !m.isSound() || !m.isWritable() || !m.hasApplied(removed.removal)
	})
	others := slices.DeleteFunc(slices.Clone(f.w.records), func(r *record) bool {
		return r.publisher != removed.publisher || r.removal != nil || !stale.has(r)
	})
	if len(others) == 0 { // only an indexer that had the record shows that there is no other content
		return !slices.ContainsFunc(current, func(m *machine) bool { return slices.Contains(removed.removedFrom, m) })
	}
	return slices.ContainsFunc(others, func(r *record) bool {
		return !slices.ContainsFunc(current, func(m *machine) bool { return m.has(r) })
	})
}

// excuseOnlyCopies is called when an indexer's data is destroyed. It excuses the loss of each record that the indexer may have had,
// unless a sound member has it too.
func (w *world) excuseOnlyCopies(destroyed *machine) {
	destroyed.noteContent()
	for _, r := range destroyed.content {
		if !slices.ContainsFunc(w.holders(r), func(m *machine) bool { return m != destroyed && m.isSound() }) {
			r.excused, r.regained = true, witness{}
		}
	}
}

// reviewLoss ends the excuse for the loss of a record once a sound member has had it for as long as the pool needs to report new content.
func (w *world) reviewLoss(r *record, sent time.Time) {
	sound := slices.DeleteFunc(w.holders(r), func(m *machine) bool { return !m.isSound() || !m.responds() })
	switch {
	case len(sound) == 0:
		r.regained = witness{}
	case !slices.Contains(sound, r.regained.machine) || r.regained.machine.started.After(r.regained.since):
		r.regained = witness{sound[0], time.Now()}
	case sent.Sub(r.regained.since) > holdings.ReportedAfter:
		r.excused, r.regained = false, witness{}
		r.added.reporter, r.added.witnesses = nil, nil // what frontends knew of the destroyed replica is of no use
		r.added.noteWitnesses(sent)
	}
}

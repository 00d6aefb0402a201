package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file compares a pool that has aged with a new one that has only its live content (property 14).

const (
	// maxAgedRatio limits the space of an aged pool, relative to that of a new one.
	maxAgedRatio = 1.3
	// maxReportRatio is the limit for the size of a role's report, which has a line for each segment. A new pool has few of those.
	maxReportRatio = 3
	// slackDivisor gives the share of its quota that a store may use for its log, and for garbage that is too little to be reclaimed. That
	// does not depend on history, and matters only because simulated machines are tiny.
	slackDivisor = 10
	// restartObservedFor is how long the work of an indexer is counted after its start.
	restartObservedFor = 20 * time.Second
)

// audit waits until the dead publishers have expired, and then checks property 14.
func (w *world) audit() {
	stages := []func(){
		func() {
			for _, p := range w.publishers {
				if p.host == nil {
					w.leave(p, forgotten)
				}
			}
		},
		w.grow,
		func() { w.awaitNone(w.healthDefects) },
		func() {
			fresh := w.footprintOfNewPool()
			w.awaitNone(func() []violation { return slices.Concat(w.footprintDefects(fresh), w.leftovers()) })
		},
		w.checkRestart,
	}
	for _, stage := range stages {
		if _, failed := w.newBug(); !failed {
			stage()
		}
	}
}

// reportAll reports each of the violations.
func (w *world) reportAll(violations []violation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range violations {
		w.report(v)
	}
}

// awaitNone waits until there are no defects, and reports those that remain for too long.
func (w *world) awaitNone(find func() []violation) {
	for start := time.Now(); ; time.Sleep(5*time.Second + time.Since(start)/5) {
		defects := find()
		if len(defects) == 0 {
			return
		}
		if time.Since(start) > *recoverWithin {
			w.reportAll(defects)
			return
		}
	}
}

// healthDefects returns the warnings of the pool's health that the script does not explain.
func (w *world) healthDefects() (defects []violation) {
	report, err := w.primary().askHealth(membership.Pool)
	w.must(err)
	for _, c := range report.Conditions {
		if (c.Severity == health.Warning || c.Severity == health.Critical) && !w.explainsWarning(c) {
			defects = append(defects, violation{property: agesLikeNew, text: fmt.Sprint("health reports ", c)})
		}
	}
	return defects
}

// explainsWarning reports whether a new pool would have the same warning, or whether it is an effect of shortened time.
func (w *world) explainsWarning(c health.Condition) bool {
	switch c.Code {
	case health.PublisherGap, health.PublisherLagging:
		return slices.ContainsFunc(w.publishers, func(p *publisher) bool { return p.host != nil && len(p.only) > 0 })
	case health.DiskFilling:
		// The forecast extrapolates the last minutes to a day. grow checks that the pool asks for no machine.
		return strings.Contains(c.Detail, "at the current growth rate")
	}
	return false
}

// footprint is what the members of a pool use together.
type footprint struct {
	// storeBytes omits the ledger. excessBytes also omits each machine's slack.
	storeBytes, excessBytes int64
	// reportBytes is the size of the reports that assigners and frontends poll, and roles the number of roles in them. Both omit
	// the broken chains, whose reports describe their faults.
	reportBytes, roles int
}

// footprint measures the running members. The caller must hold world.mu.
func (w *world) footprint() (f footprint) {
	for _, u := range w.usages() {
		m, b := u.machine, u.store.Bytes
		w.log.printf("", "%s stores %d entries, %d removed, %d records in %+v", m, u.store.Postings, u.store.Garbage, u.store.Records, b)
		f.storeBytes += b.Total - b.Ledger
		f.excessBytes += max(b.Total-b.Ledger-int64(m.sizeKiB)<<10/slackDivisor, 0)
		coverage, _ := m.proc.indexer.Roles().Coverage(context.Background()) // lookups fail if it cannot be read
		for _, p := range w.publishers {
			role, hasRole := m.roleOf(p)
			if !hasRole || len(p.only) > 0 {
				continue
			}
			isOther := func(c admin.CoveredPublisher) bool { return c.Publisher != p.id }
			covered := slices.DeleteFunc(slices.Clone(coverage.Publishers), isOther)
			encoded, _ := json.Marshal([]any{role, covered}) // the admin API encodes the same types
			f.reportBytes += len(encoded)
			f.roles++
		}
	}
	return f
}

// footprintOfNewPool gives contexts of the same sizes as the live ones to a new pool with the same machine sizes, and measures it.
func (w *world) footprintOfNewPool() (f footprint) {
	var live []*record
	var entries int
	w.locked(func() {
		live = w.keptRecords()
		entries = w.entriesWithReplicas(live)
	})
	s := shape{
		indexers: max(w.shape.replicas, w.shape.zones), replicas: w.shape.replicas, assigners: 1, frontends: 1, zones: w.shape.zones,
		seed: w.shape.seed, sizesKiB: w.shape.sizesKiB, timers: w.shape.timers, unobserved: true,
	}
	s.indexers += entries / entriesThatFit(slices.Min(s.sizesKiB)) // adding them one by one would take minutes
	fresh := newWorld(s, w.dir)
	fresh.run(w.t, func(fresh *world) {
		for _, r := range live {
			fresh.publisher(r.publisher.name).add(len(r.multihashes))
		}
		fresh.announceAll()
		fresh.grow()
		fresh.locked(func() { f = fresh.footprint() })
	})
	if v, failed := fresh.newBug(); failed {
		w.locked(func() {
			w.report(violation{property: v.property, text: fmt.Sprint("in a new pool with the live content: ", v)})
		})
	}
	return f
}

// footprintDefects compares the pool with a new one.
func (w *world) footprintDefects(fresh footprint) (defects []violation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	aged := w.footprint()
	w.log.printf("", "the pool has %+v, and a new one %+v", aged, fresh)
	if float64(aged.excessBytes) > maxAgedRatio*float64(fresh.storeBytes) {
		text := fmt.Sprintf("the stores have %d bytes, want at most %g times the %d of a new pool",
			aged.excessBytes, maxAgedRatio, fresh.storeBytes)
		defects = append(defects, violation{property: agesLikeNew, text: text})
	}
	if aged.reportBytes*fresh.roles > maxReportRatio*fresh.reportBytes*aged.roles {
		text := fmt.Sprintf("the reports have %d bytes for %d roles, and those of a new pool %d for %d",
			aged.reportBytes, aged.roles, fresh.reportBytes, fresh.roles)
		defects = append(defects, violation{property: agesLikeNew, text: text})
	}
	return defects
}

// leftovers returns what the members keep in memory although it is no longer needed.
func (w *world) leftovers() (defects []violation) {
	placements, err := w.primary().operator().Assignments(w.ctx)
	w.must(err)
	w.mu.Lock()
	defer w.mu.Unlock()
	add := func(m *machine, format string, args ...any) {
		defects = append(defects, violation{property: agesLikeNew, machine: m, text: fmt.Sprintf(format, args...)})
	}
	for _, p := range w.publishers {
		if p.expiry == forgotten && slices.ContainsFunc(placements, func(x assigner.Placement) bool { return x.Publisher == p.id }) {
			add(nil, "the assigner still lists %s", p.name)
		}
	}
	for _, u := range w.usages() {
		needed := 0
		for _, p := range w.publishers {
			// An indexer polls a publisher for 30 days after its removal, and no setting shortens that.
			if _, hasRole := u.machine.roleOf(p); hasRole || p.wasDeleted || p.expiry == forgotten {
				needed++
			}
		}
		// Removed records keep the rows of their publisher until there are enough of them for a reclaim pass.
		if u.node.Publishers > needed && u.store.Garbage == 0 {
			add(u.machine, "tracks the progress of %d publishers, want at most %d", u.node.Publishers, needed)
		}
	}
	return defects
}

// checkRestart restarts the member with the most entries, and checks that it repeats no work: it must neither write an entry nor fetch
// a block again.
func (w *world) checkRestart() {
	var m *machine
	w.locked(func() {
		m = slices.MaxFunc(w.usages(), func(a, b usage) int { return int(a.store.Postings) - int(b.store.Postings) }).machine
		w.faultlessSince = time.Time{} // the pool may have a single replica
	})
	m.stop()
	m.start()
	time.Sleep(restartObservedFor)
	written := m.writtenEntries()
	w.mu.Lock()
	defer w.mu.Unlock()
	fetched := 0
	for _, p := range w.publishers {
		for _, at := range p.fetched[m.addr] {
			if at.After(m.started) {
				fetched++
			}
		}
	}
	if written > 0 || fetched > len(w.publishers) { // it may fetch each head
		text := fmt.Sprintf("has written %d entries and fetched %d blocks after a restart", written, fetched)
		w.report(violation{property: agesLikeNew, machine: m, text: text})
	}
}

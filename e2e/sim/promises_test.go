package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file checks that a store has each live item that its report promises (property 13). An owner's log gives the names of a record's
// items, and a lookup shows whether a store has the record.

const (
	// promiseCheckInterval is the longest time between two checks. The odd nanoseconds keep them apart from polls.
	promiseCheckInterval = 10*time.Second + 61
	// reportedWithin is how long a change of a store may take to appear in its report.
	reportedWithin = holdings.SyncedWithin + holdings.CoverageAge + 61
)

// watchPromises checks all members in each step, and regularly during long steps. It reports a broken promise that lasts for
// reportedWithin.
func (w *world) watchPromises() {
	check := promiseCheck{w: w, names: make(map[*publisher]*itemNames)}
	for {
		var stepped chan struct{}
		pause := promiseCheckInterval
		w.locked(func() {
			stepped = w.stepped
			check.run()
			if len(check.brokenSince) > 0 {
				pause = reportedWithin
			}
		})
		select {
		case <-w.ctx.Done():
			return
		case <-stepped:
			wait.For(w.ctx, time.Millisecond) // long enough for most steps to take effect
		case <-time.After(pause):
		}
	}
}

// promiseCheck is the state of the check. Callers of its methods must hold world.mu.
type promiseCheck struct {
	w           *world
	names       map[*publisher]*itemNames
	brokenSince map[storedRecord]time.Time
}

// itemNames caches the names of the records' items in a log with the given report.
type itemNames struct {
	log   segment.Report
	items map[*record][]segment.Name
}

// promise is what a running member reports about a publisher.
type promise struct {
	machine *machine
	segment.Report
}

func (c *promiseCheck) run() {
	brokenSince := make(map[storedRecord]time.Time)
	for _, p := range c.w.publishers {
		promises := c.w.promisesOf(p)
		items := c.itemsOf(p, promises)
		for _, x := range promises {
			for r, names := range items {
				i := slices.IndexFunc(names, x.Promises)
				if i < 0 || !r.visible() || x.machine.has(r) {
					continue
				}
				key := storedRecord{x.machine.proc.indexer, r}
				since, isKnown := c.brokenSince[key]
				if !isKnown {
					since = time.Now()
				}
				brokenSince[key] = since
				if time.Since(since) >= reportedWithin {
					text := fmt.Sprintf("is missing, although the indexer promises its item %v", names[i])
					c.w.report(violation{property: promisesAreKept, record: r, machine: x.machine, text: text})
				}
			}
		}
	}
	c.brokenSince = brokenSince
}

// itemsOf returns the names of the items of a publisher's unremoved records. It needs an owner that has all entries that the other members
// have applied, because those may have killed an item. It returns nil if there is none.
func (c *promiseCheck) itemsOf(p *publisher, promises []promise) map[*record][]segment.Name {
	i := slices.IndexFunc(promises, func(x promise) bool {
		isAhead := func(other promise) bool { return !x.HasApplied(other.Report) }
		return x.Role != segment.Holder && x.machine.proc.itemsOf != nil && !slices.ContainsFunc(promises, isAhead)
	})
	if i < 0 {
		return nil
	}
	owner, cached := promises[i], c.names[p]
	if cached != nil && cached.log.HasApplied(owner.Report) && owner.HasApplied(cached.log) {
		return cached.items
	}
	items := make(map[*record][]segment.Name)
	for _, r := range c.w.records {
		if r.publisher == p && r.removal == nil {
			items[r] = owner.machine.proc.itemsOf(p.id, r.added.cid)
		}
	}
	c.names[p] = &itemNames{owner.Report, items}
	return items
}

// promisesOf returns the reports of the members whose lookups show what they have of a publisher. A failing disk delays reports, and
// reading a damaged one would make the indexer find the damage earlier than the script intends. The caller must hold world.mu.
func (w *world) promisesOf(p *publisher) (promises []promise) {
	for _, m := range w.members() {
		if !m.hasOpenStore() || m.damaged || !m.isWritable() {
			continue
		}
		if covered := m.coverageOf(p); covered.Log != nil && !covered.Hidden {
			promises = append(promises, promise{m, covered.Log.Report})
		}
	}
	return promises
}

// coverageOf returns what a running indexer tells frontends about a publisher, or the zero value. Unlike roleOf, it does not make the
// indexer conclude that an assigner has recorded its progress. The caller must hold world.mu.
func (m *machine) coverageOf(p *publisher) admin.CoveredPublisher {
	coverage, _ := m.proc.indexer.Roles().Coverage(context.Background()) // it promises nothing after an error
	for _, covered := range coverage.Publishers {
		if covered.Publisher == p.id {
			return covered
		}
	}
	return admin.CoveredPublisher{}
}

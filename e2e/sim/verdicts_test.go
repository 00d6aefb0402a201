package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/verdicts"
)

// This file checks the daemons' verdicts that some indexers contain another against the stores (property 8). It finds a false verdict
// even if no indexer fails while it lasts. It reads no coverage report, so it does not depend on how the daemons compare replicas.

const (
	// verdictInterval is shorter than a polling round, so that the verdicts of every round are checked. The odd nanoseconds keep the
	// check from running at the same time as a poll.
	verdictInterval = time.Second + 53
	// rereadAfter is how long the check assumes that a store still has a record, unless a step or a deletion intervenes.
	rereadAfter = 30 * time.Second
	// deletedWithin lets a store finish a deletion in the background, which takes no virtual time.
	deletedWithin = time.Millisecond + 53
)

// verdictChecker is the state of the check. It is guarded by world.mu.
type verdictChecker struct {
	enabled bool
	// stored caches what the stores were found to have since the given step and time.
	stored map[storedRecord]bool
	step   int
	since  time.Time
}

type storedRecord struct {
	indexer *indexer.Indexer
	record  *record
}

// verdictObserver implements verdicts.Observer for one process of a machine.
type verdictObserver struct {
	machine *machine
	process *process
}

// isActive reports whether the process's verdicts are checked. The caller must hold world.mu.
func (o verdictObserver) isActive() bool {
	return o.machine.w.verdicts.enabled && o.machine.proc == o.process
}

// FrontendStarted checks the frontend's verdicts until it stops.
func (o verdictObserver) FrontendStarted(ctx context.Context, frontend verdicts.Frontend) {
	w := o.machine.w
	check := &frontendCheck{machine: o.machine, frontend: frontend}
	w.tasks.Go(func() {
		for wait.For(ctx, verdictInterval) {
			w.locked(func() {
				if o.isActive() {
					check.run()
				}
			})
		}
	})
}

// IndexerStarted lets watchPromises read the indexer's logs.
func (o verdictObserver) IndexerStarted(itemsOf verdicts.ItemsOf) {
	o.machine.w.locked(func() { o.process.itemsOf = itemsOf })
}

// Deleting checks that other members have all unremoved records that the indexer deletes, whether reported or not.
func (o verdictObserver) Deleting(publisher peer.ID) {
	m, w := o.machine, o.machine.w
	var had []*record
	w.locked(func() {
		for _, r := range w.records {
			if o.isActive() && !m.damaged && r.publisher.id == publisher && r.visible() && m.has(r) {
				had = append(had, r)
			}
		}
	})
	w.tasks.Go(func() {
		time.Sleep(deletedWithin)
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, r := range had {
			keepsIt := func(member *machine) bool { return member.mayStore(r) }
			if o.isActive() && r.visible() && !r.excused && !slices.ContainsFunc(w.members(), keepsIt) {
				w.report(violation{property: verdictIsTrue, record: r, machine: m, text: "was deleted, but no other indexer has it"})
			}
		}
		clear(w.verdicts.stored)
	})
}

// mayStore reports whether an indexer has a record, or had it when it stopped. A damaged store is assumed to have it, because the pool
// may not know of the damage yet. The caller must hold world.mu.
func (m *machine) mayStore(r *record) bool {
	switch {
	case m.damaged:
		return true
	case m.proc == nil || m.proc.indexer == nil || m.proc.closed:
		return slices.Contains(m.content, r)
	}
	return m.has(r)
}

// frontendCheck checks the verdicts of one frontend. Callers of its methods must hold world.mu.
type frontendCheck struct {
	machine  *machine
	frontend verdicts.Frontend
	// reachableSince has the indexers that the frontend could reach in the last run.
	reachableSince map[*indexer.Indexer]time.Time
}

// run asks the frontend, for each record that property 1 protects, whether it would rely on only the indexers that lack the record. That
// takes one question for each record, instead of one for each set of indexers that could fail.
func (c *frontendCheck) run() {
	w := c.machine.w
	w.verdicts.expire(w.steps)
	backends := c.frontend.Backends()
	responding := c.responding(backends)
	verdicts := make(map[string]bool)
	// reliedOn returns the indexers that lack a record, if the frontend would answer with only those.
	reliedOn := func(r *record, rereads bool) (lacking []*machine) {
		var others []string
		for i, m := range responding {
			if m != nil && w.verdicts.misses(m.proc.indexer, r, rereads) {
				lacking = append(lacking, m)
			} else {
				others = append(others, backends[i])
			}
		}
		key := strings.Join(others, " ")
		if _, asked := verdicts[key]; !asked {
			verdicts[key] = len(lacking) > 0 && c.frontend.CompleteWithout(others)
		}
		if !verdicts[key] {
			return nil
		}
		return lacking
	}
	for _, r := range w.records {
		if !r.visible() || r.excused || !r.added.reportedBefore(time.Now()) || w.hasLostConfirmation(r) {
			continue
		}
		// An outdated miss only adds to the indexers that the frontend could rely on, so it cannot hide a violation.
		if len(reliedOn(r, false)) == 0 {
			continue
		}
		lacking := reliedOn(r, true)
		if len(lacking) == 0 {
			continue
		}
		if w.explainMiss(c.machine, r, time.Now()) == "" && !c.wouldBeCutOff(r) {
			text := fmt.Sprintf("would be not found if only %v responded, but %s reported it %v ago; it is on %v",
				lacking, r.added.reportedBy, time.Since(r.added.reported), w.holders(r))
			w.report(violation{property: verdictIsTrue, record: r, machine: c.machine, text: text})
		}
	}
}

// wouldBeCutOff reports whether the failure that the check assumes would cut the frontend off before it can hear of a new record. That is
// the case if a running indexer with the record has been unreachable for so long that it no longer counts as a recent failure.
func (c *frontendCheck) wouldBeCutOff(r *record) bool {
	isRecent := func(k contact) bool { return k.end.IsZero() || time.Since(k.end) <= holdings.RelayedAfter-polledWithin }
	isBeyondPartition := func(x witness) bool {
		return x.machine.responds() && !slices.ContainsFunc(c.machine.w.contacts[route{c.machine, x.machine}], isRecent)
	}
	return time.Since(r.added.reported) < holdings.ReportedAfter && slices.ContainsFunc(r.added.witnesses, isBeyondPartition)
}

// responding returns the machine of each backend, or nil if the check must treat the backend as failed. That includes two kinds of
// running indexers:
//
//   - One that the frontend may not have polled yet. Its response to a lookup would reveal a restart, and thereby change the verdict.
//   - One with a damaged disk. Reading it would make the indexer find the damage earlier than the script intends.
func (c *frontendCheck) responding(backends []string) []*machine {
	f, w := c.machine, c.machine.w
	machines := make([]*machine, len(backends))
	reachableSince := make(map[*indexer.Indexer]time.Time)
	for _, m := range w.running(indexerKind) {
		if !f.reaches(m) || m.proc.indexer == nil || m.proc.closed || m.damaged {
			continue
		}
		since, known := c.reachableSince[m.proc.indexer]
		if !known {
			since = time.Now()
		}
		reachableSince[m.proc.indexer] = since
		host := "//" + m.addr.String() + ":"
		i := slices.IndexFunc(backends, func(name string) bool { return strings.Contains(name, host) })
		if i >= 0 && time.Since(since) > polledWithin {
			machines[i] = m
		}
	}
	c.reachableSince = reachableSince
	return machines
}

// expire empties the cache if it is outdated.
func (v *verdictChecker) expire(step int) {
	if v.step != step || time.Since(v.since) > rereadAfter {
		v.stored = make(map[storedRecord]bool)
		v.step = step
		v.since = time.Now()
	}
}

// misses reports whether an indexer answers "not found" for a record. An error is not a miss. Unless rereads is true, the miss may
// be from the cache.
func (v *verdictChecker) misses(ix *indexer.Indexer, r *record, rereads bool) bool {
	key := storedRecord{ix, r}
	if stored, isCached := v.stored[key]; stored || isCached && !rereads {
		return !stored
	}
	delete(v.stored, key)
	// The first multihash is in the last entry chunk, so a partly stored record is missing too.
	for _, err := range ix.Finder().Find(context.Background(), r.multihashes[0]) {
		if err == nil {
			v.stored[key] = true
		}
		return false
	}
	v.stored[key] = false
	return true
}

// hasLostConfirmation reports whether a record has lost a replica, and is still too new to be in the frontends' reports. Only the number
// of its replicas protects such a record, and the failure that the check assumes would be the second one.
func (w *world) hasLostConfirmation(r *record) bool {
	hasLostDisk := func(x witness) bool { return !x.machine.diskLostAfter(x.since).IsZero() }
	return time.Since(r.added.reported) < holdings.ReportedAfter && slices.ContainsFunc(r.added.witnesses, hasLostDisk)
}

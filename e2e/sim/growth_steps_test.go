package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file has the steps in which an operator adds and replaces machines of a limited size (properties 9 to 11).

const (
	// maxCopiedRatio limits the entries that the pool writes to replace a machine, relative to the entries of that machine.
	maxCopiedRatio = 1.2
	// growthInterval is the shortest time between two health checks of an operator who adds machines.
	growthInterval = 20 * time.Second
	// maxIndexers ends a history in which health keeps asking for machines.
	maxIndexers = 30
	// ingestWithin is how long a new advertisement may wait during a drain.
	ingestWithin = time.Minute
)

// These are the ways in which a machine can leave before its replacement.
const (
	byLoss       = "lost"
	byWipe       = "wiped"
	byDrain      = "drained"
	byEarlyDrain = "drained-first"
)

// addMachine adds an empty indexer to the pool. If sizeKiB is 0, it has the next size of the pool's list. If zone is empty, it is in the
// next zone.
func (w *world) addMachine(sizeKiB int, zone string) *machine {
	kind := indexerKind
	if w.shape.serve > 0 {
		kind = serveKind
	}
	n := 1
	for w.existing(fmt.Sprintf("%c%d", kind, n)) != nil {
		n++
	}
	m := w.machine(fmt.Sprintf("%c%d", kind, n))
	w.locked(func() {
		m.chosenZone = zone
		if sizeKiB > 0 {
			m.sizeKiB = sizeKiB
		}
	})
	w.log.printf("", "the operator adds %s, with %d KiB %s", m, m.sizeKiB, m.zone())
	if kind == serveKind {
		m.join()
	} else {
		w.addIndexer(w.primary().operator(), m.name, nil)
		m.noteAddition(w.primary())
	}
	return m
}

// grow adds the machines that health asks for, until it asks for none and the pool has settled. The machines have the pool's sizes
// in turn, which may be less than health assumes.
func (w *world) grow() {
	start, lastAddition := time.Now(), time.Now()
	for {
		time.Sleep(growthInterval + time.Since(lastAddition)/5)
		if _, failed := w.newBug(); failed {
			return
		}
		w.attendToDamage(start)
		w.undoRestrictions()
		report, err := w.primary().askHealth(membership.Pool)
		w.logResult(report.Needed, err) // an assigner may still be starting, and defects finds one that fails
		wanted := report.Needed.Count()
		obstacle := ""
		w.locked(func() { obstacle = w.whyNotAdd() })
		if wanted > 0 && obstacle == "" {
			w.log.printf("", "health asks for %d machines: %v", wanted, report.Conditions)
			for n := range min(wanted, maxIndexers) {
				zone := ""
				if n < len(report.Needed.Zones) {
					zone = report.Needed.Zones[n]
				}
				w.addMachine(0, zone)
			}
			w.wakeClients()
			lastAddition = time.Now()
			continue
		}
		for _, p := range w.publishers {
			p.stopStream() // otherwise there is always an advertisement that the pool has not reported yet
		}
		w.awaitReturns()
		defects := w.defects()
		if wanted > 0 {
			text := fmt.Sprintf("health asks for %d machines, although %s: %v", wanted, obstacle, report.Conditions)
			defects = append(defects, violation{property: spaceIsCapacity, text: text})
		}
		if len(defects) == 0 {
			w.locked(w.completeResyncs)
			return
		}
		if time.Since(lastAddition) > *recoverWithin {
			w.log.printf("", "the pool has not settled after %v; health reports %v", time.Since(start), report.Conditions)
			w.locked(func() {
				for _, v := range defects {
					w.report(v)
				}
			})
			return
		}
	}
}

// whyNotAdd returns the reason why another machine cannot be what the pool needs, or "". The caller must hold world.mu.
func (w *world) whyNotAdd() string {
	var empty []*machine
	for _, u := range w.usages() {
		isFullOfLogs := u.store.Bytes.Ledger>>10 > int64(u.machine.sizeKiB/10)
		if int(u.store.Postings) <= entriesThatFit(u.machine.sizeKiB)/10 && !isFullOfLogs && !u.machine.draining {
			empty = append(empty, u.machine)
		}
	}
	stored, published := w.storedEntries(), w.entriesWithReplicas(w.keptRecords())
	replicas := w.shape.replicas
	for _, p := range w.publishers {
		if p.expiry != forgotten {
			replicas = max(replicas, p.replicas)
		}
	}
	switch {
	case len(empty) >= replicas && zonesOf(empty) >= min(replicas, w.shape.zones):
		return fmt.Sprint(empty, " are almost empty")
	case stored > 2*published:
		return fmt.Sprintf("the stores have %d entries, and all replicas need %d", stored, published)
	case len(w.members()) >= maxIndexers:
		return fmt.Sprint("the pool has ", len(w.members()))
	}
	return ""
}

// replace replaces a running member with one empty machine of the same size in the same zone, lets the pool settle, and checks how much
// it has written. It returns false if the way is unknown.
func (w *world) replace(m *machine, way string) bool {
	if !slices.Contains([]string{byLoss, byWipe, byDrain, byEarlyDrain}, way) {
		return false
	}
	if way == byLoss && w.shape.serve > 0 && w.workingMember(m) == nil {
		// The loss of its only machine would end the pool, and leave none that the replacement could join.
		w.addMachine(0, "")
		time.Sleep(noticeWithin)
	}
	var content int
	var isRunning bool
	w.locked(func() {
		for _, u := range w.usages() {
			if u.machine == m {
				content, isRunning = int(u.store.Postings), true
			}
		}
	})
	if !isRunning {
		return true
	}
	writtenBefore, recordsBefore := w.writtenEntries(m), len(w.allRecords())
	if way == byLoss || way == byWipe {
		w.locked(func() { w.faultlessSince = time.Time{} })
	}
	switch way {
	case byLoss:
		w.replaceLost(m)
	case byWipe:
		m.wipe()
	case byDrain:
		w.addMachine(m.sizeKiB, m.zone())
		time.Sleep(noticeWithin)
		w.finishDrain(m)
	case byEarlyDrain:
		w.requestDrain(m)
		w.checkIngest(m)
		time.Sleep(time.Minute)
		w.checkIngest(m)
		w.addMachine(m.sizeKiB, m.zone())
		w.finishDrain(m)
	}
	if _, failed := w.newBug(); failed {
		return true
	}
	w.settle()

	written := w.writtenEntries(nil) - writtenBefore
	w.locked(func() {
		ingested := w.entriesWithReplicas(w.records[recordsBefore:])
		copied := written - ingested
		w.log.printf("", "the pool has written %d entries to replace the %d of %s", copied, content, m)
		if float64(copied) > maxCopiedRatio*float64(content+ingested) { // the machine may have ingested the new content too
			text := fmt.Sprintf("the pool has written %d entries to replace it, want at most %g times its %d", copied, maxCopiedRatio, content)
			w.report(violation{property: oneReplacesOne, machine: m, text: text})
		}
	})
	return true
}

// writtenEntries returns the number of entries that the running members, except one, have written to their stores since they started.
// That includes entries from publishers and from other members.
func (w *world) writtenEntries(except *machine) (entries int) {
	for _, m := range w.members() {
		if m != except && m.proc != nil {
			entries += m.writtenEntries()
		}
	}
	return entries
}

// writtenEntries returns the number of entries that a running indexer has written since it started.
func (m *machine) writtenEntries() int {
	const metric = "\nsignpost_store_puts_total "
	url, client := m.adminEndpoint(membership.Admin)
	resp, err := getWith(client, url+"/metrics")
	m.w.must(err)
	_, rest, _ := strings.Cut(string(resp.body), metric)
	value, _, _ := strings.Cut(rest, "\n")
	n, err := strconv.ParseFloat(value, 64)
	m.w.must(err)
	return int(n)
}

// replaceLost destroys a machine, adds its replacement, and removes it from the pool.
func (w *world) replaceLost(m *machine) {
	m.replaceDisk(nil)
	w.announceAll()
	time.Sleep(noticeWithin)
	w.addMachine(m.sizeKiB, m.zone())
	m.await("remove it", func() (any, error) {
		return w.primary().operator().Remove(w.ctx, m.url(adminPort), false, assigner.Wish{})
	})
	w.locked(func() { m.member = false })
}

// mentionsRoom matches a response that tells the operator about missing room.
var mentionsRoom = regexp.MustCompile(`\b(room|space)\b|\badd (an?|\d+) (more )?(machine|indexer)`)

// requestDrain asks the pool once to drain a machine. If the other machines have room for less than half of its content, the response
// must say so.
func (w *world) requestDrain(m *machine) {
	var content, room float64
	w.locked(func() {
		for _, u := range w.usages() {
			if u.machine == m {
				content = u.contentKiB()
			} else {
				room += u.roomKiB()
			}
		}
	})
	done, err := w.primary().operator().Drain(w.ctx, m.url(adminPort), assigner.Wish{})
	response := fmt.Sprint(done.Text, " ", done.Note)
	if err != nil {
		response = err.Error()
	}
	w.logResult(response, nil)
	w.locked(func() {
		m.draining = err == nil
		if room < content/2 && !mentionsRoom.MatchString(response) {
			text := fmt.Sprintf("has %.0f KiB, and the others have room for %.0f, but the response to its drain is %q", content, room, response)
			w.report(violation{property: copiesFit, machine: m, text: text})
		}
	})
}

// finishDrain drains a machine while the publishers advertise, and removes it.
func (w *world) finishDrain(m *machine) {
	url := m.url(adminPort)
	if !m.draining && !m.await("drain it", func() (any, error) { return w.primary().operator().Drain(w.ctx, url, assigner.Wish{}) }) {
		return
	}
	w.locked(func() { m.draining = true })
	for range 2 {
		w.checkIngest(m)
		time.Sleep(5 * time.Second)
	}
	if m.kind() == serveKind {
		m.drainAndRemove()
		return
	}
	operator := w.primary().operator()
	if m.await("finish its drain", func() (any, error) { return operator.Remove(w.ctx, url, true, assigner.Wish{}) }) {
		w.memberCommand(operator, "remove", m)
	}
}

// checkIngest makes each running publisher advertise a context while m is being drained, and checks that an indexer stores it soon.
func (w *world) checkIngest(m *machine) {
	var pending []*record
	for _, p := range w.publishers {
		if p.host != nil {
			pending = append(pending, p.add(3))
			p.announce()
		}
	}
	for start := time.Now(); len(pending) > 0 && time.Since(start) < ingestWithin; {
		time.Sleep(time.Second)
		w.locked(func() { pending = slices.DeleteFunc(pending, func(r *record) bool { return len(w.holders(r)) > 0 }) })
	}
	w.locked(func() {
		for _, r := range pending {
			text := fmt.Sprintf("is not ingested within %v during the drain of %s", ingestWithin, m)
			w.report(violation{property: copiesFit, record: r, text: text})
		}
	})
}

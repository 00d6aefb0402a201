package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file checks that a pool survives the loss of a machine or a zone (property 4).

// In these cases, health is too optimistic, and a failure causes 503. They excuse no wrong answer.
// doc/reference/exceptions.md lists them.
const (
	// unheardFrontend means that the frontend has not reached any assigner since that assigner started. The assigners then do not know
	// that it exists, so only its own health reflects its lookups.
	unheardFrontend knownLimit = "unheard-frontend"
	// forkDuringBacklog means that an indexer fails or stops after it has applied advertisements beyond its checkpoint, and the chain
	// has just forked. Its last report only counts those advertisements, so they may be newer than what the other replica has.
	forkDuringBacklog knownLimit = "fork-during-backlog"
	// unnoticedDamage means that a remaining indexer had a damaged file that it had not read yet, and thus fails too.
	unnoticedDamage knownLimit = "unnoticed-damage"
)

// forkFollowedWithin is how long after a fork the failure of an indexer can still cause 503, according to doc/reference/exceptions.md.
const forkFollowedWithin = time.Minute

// probeResult says whether a probe has crashed its machines, or else why not.
type probeResult string

const (
	probeRan          probeResult = "ran"
	probeUnreplicated probeResult = "skipped without replicas"
	probeDuringFault  probeResult = "skipped during a fault"
	// probeAfterWarning means that health warns although no fault lasts. The pool may still be recovering, or an indexer may be frozen.
	probeAfterWarning probeResult = "skipped after a warning"
)

// healthy reports whether signpost health would print "ok" at every assigner.
func (w *world) healthy() bool {
	for _, a := range w.machines {
		if a.kind() != assignerKind && (a.kind() != serveKind || !a.member) {
			continue
		}
		report, err := a.askHealth(membership.Pool)
		if err != nil || report.Doubt != "" || report.Severity == health.Warning || report.Severity == health.Critical {
			w.log.printf("", "health at %s: %v %s %v", a, report.Conditions, report.Doubt, err)
			return false
		}
	}
	return true
}

// prepareProbe waits for health to reflect the last step, and decides whether the pool must survive the loss of the machines. Unless
// faults overlap, a pool that has just settled must do so whatever its health says.
func (w *world) prepareProbe(machines []*machine) probeResult {
	if w.shape.replicas < 2 || len(w.members()) < 2 || slices.ContainsFunc(w.publishers, func(p *publisher) bool { return p.replicas == 1 }) {
		return probeUnreplicated
	}
	time.Sleep(noticeWithin)
	var hasFault, hasSettled bool
	w.locked(func() {
		hasFault = slices.ContainsFunc(w.machines, w.isFaulty)
		hasSettled = w.previousStep == "settle" && !slices.ContainsFunc(w.violations, func(v violation) bool { return v.property == recovers })
	})
	switch {
	case slices.ContainsFunc(machines, func(m *machine) bool { return m.proc == nil }):
		return probeDuringFault
	case w.healthy(), hasSettled && !w.shape.overlapping:
		return probeRan
	case hasFault:
		return probeDuringFault
	}
	return probeAfterWarning
}

// probe crashes the given machines, checks that clients do not notice the loss, and restarts the machines. It records in w.probes whether
// the pool was in a state for that.
func (w *world) probe(machines ...*machine) {
	result := w.prepareProbe(machines)
	w.probes[result]++
	w.log.printf("", "probe of %v: %s", machines, result)
	if result != probeRan {
		return
	}
	limits := make(map[*machine]knownLimit)
	w.locked(func() {
		for _, f := range w.running(frontendKind) {
			limits[f] = w.explainOptimism(f, machines)
		}
	})
	if w.shape.hasCapacity() {
		w.locked(func() { w.log.printf("", "before the probe:\n%s", w.describeIndexers()) })
	}
	for _, m := range machines {
		m.crash()
	}
	for range 3 {
		time.Sleep(invisibleAfter)
		for _, f := range w.running(frontendKind) {
			if err := w.lookUpAll(f).err; err != nil {
				text := fmt.Sprintf("the loss of %v is visible: %v", machines, err)
				w.locked(func() { w.report(violation{property: healthyIsRedundant, machine: f, text: text, known: limits[f]}) })
			}
		}
	}
	for _, m := range machines {
		m.start()
	}
}

// explainOptimism returns the limit that keeps health from knowing that a frontend needs the given machines, or "". The caller must
// hold world.mu.
func (w *world) explainOptimism(f *machine, lost []*machine) knownLimit {
	hasHeard := func(a *machine) bool {
		return slices.ContainsFunc(w.contacts[route{f, a}], func(c contact) bool { return c.end.IsZero() || c.end.After(a.started) })
	}
	if !slices.ContainsFunc(w.running(assignerKind), hasHeard) {
		return unheardFrontend
	}
	for _, m := range lost {
		if slices.ContainsFunc(w.publishers, m.mayOvercount) {
			return forkDuringBacklog
		}
	}
	for _, m := range w.running(indexerKind) {
		if m.member && !slices.Contains(lost, m) && m.hasDamagedFile() {
			return unnoticedDamage
		}
	}
	return ""
}

// mayOvercount reports whether an indexer has read a branch that was longer than p's chain is now, and frontends may rely on a report
// from before it had finished the chain. The caller must hold world.mu.
func (m *machine) mayOvercount(p *publisher) bool {
	wasLonger := func(f fork) bool { return f.length > len(p.chain) && slices.ContainsFunc(f.abandoned, m.hasFetched) }
	wasPending := func(a *ad) bool { return p.serves(a) && !a.reportedBefore(time.Now().Add(-holdings.ReliedOn)) }
	return slices.ContainsFunc(p.forks, wasLonger) && slices.ContainsFunc(p.chain, wasPending)
}

// explainOutage returns the limit that lets lookups fail in this way during a single fault or operation, or "". If err joins several
// errors, the limit must explain each. The caller must hold world.mu.
func (w *world) explainOutage(err error) knownLimit {
	if protocol.Segments {
		return "" // only the reader notices a fork
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		if slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return w.explainOutage(err) == "" }) {
			return ""
		}
		return forkDuringBacklog
	}
	answer, ok := errors.AsType[*inconclusiveError](err)
	if !ok {
		return ""
	}
	f := answer.frontend
	for _, m := range w.members() {
		isAbsent := !f.hasReachedFor(m, polledWithin) || w.isFaulty(m)
		if isAbsent && slices.ContainsFunc(w.publishers, func(p *publisher) bool { return f.mayRelyOnAbandonedTail(m, p) }) {
			return forkDuringBacklog
		}
	}
	return ""
}

// mayRelyOnAbandonedTail reports whether the frontend's last report of an indexer may count advertisements of a broken branch that p has
// abandoned since the pool last settled. That ends once the frontend has polled the indexer for forkFollowedWithin after the indexer has
// fetched the current branch. The caller must hold world.mu.
func (f *machine) mayRelyOnAbandonedTail(m *machine, p *publisher) bool {
	hasRead := func(k fork) bool { return k.wasBroken && !k.settled && slices.ContainsFunc(k.abandoned, m.hasFetched) }
	if !slices.ContainsFunc(p.forks, hasRead) {
		return false
	}
	followed, hasFollowed := p.fetched[m.addr][p.forks[len(p.forks)-1].first.cid]
	hasOutlasted := func(c contact) bool {
		start := slices.MaxFunc([]time.Time{c.start, followed}, time.Time.Compare)
		return cmp.Or(c.end, time.Now()).Sub(start) >= forkFollowedWithin
	}
	return !hasFollowed || !slices.ContainsFunc(f.w.contacts[route{f, m}], hasOutlasted)
}

// settleForks ends the excuses of explainOutage. The caller must hold world.mu.
func (w *world) settleForks() {
	for _, p := range w.publishers {
		for i := range p.forks {
			p.forks[i].settled = true
		}
	}
}

// checkServing checks that a single fault is invisible once a load balancer would have noticed it.
func (w *world) checkServing() {
	time.Sleep(noticeWithin)
	if len(w.members()) < 2 || w.shape.replicas < 2 {
		w.probes[probeUnreplicated]++
		return
	}
	w.probes[probeRan]++
	check := func(f *machine, err error) {
		if err != nil {
			w.locked(func() {
				text := "the fault is visible: " + err.Error()
				w.report(violation{property: healthyIsRedundant, machine: f, text: text, known: w.explainOutage(err)})
			})
		}
	}
	if w.shape.serve > 0 {
		check(nil, w.lookUpThroughBalancer(0))
		return
	}
	for _, f := range w.running(frontendKind) {
		if !f.hung {
			check(f, w.lookUpAll(f).err)
		}
	}
}

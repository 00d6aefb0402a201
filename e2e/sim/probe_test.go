package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file checks that a pool survives the loss of a machine or a zone (property 4).

// In these cases, health is too optimistic, and a failure causes 503. They excuse no wrong answer.
// doc/reference/health.md lists them.
const (
	// unheardFrontend means that the frontend has not reached any assigner since that assigner started. The assigners then do not know
	// that it exists, so only its own health reflects its lookups.
	unheardFrontend knownLimit = "unheard-frontend"
	// unnoticedDamage means that a remaining indexer had a damaged file that it had not read yet, and thus fails too.
	unnoticedDamage knownLimit = "unnoticed-damage"
)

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
	for _, m := range w.running(indexerKind) {
		if m.member && !slices.Contains(lost, m) && m.hasDamagedFile() {
			return unnoticedDamage
		}
	}
	return ""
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
				w.report(violation{property: healthyIsRedundant, machine: f, text: text})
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

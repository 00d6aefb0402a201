package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file checks that a pool recovers, and has lost nothing (properties 3 and 5 in doc.go).

const (
	// noticeWithin is how long the health report may take to reflect the most recent step of a script.
	noticeWithin = 30 * time.Second
	// invisibleAfter is the time after the loss of a machine by which all lookups must be complete again.
	invisibleAfter = 5 * time.Second
)

// heal ends all faults of machines and of the network. Dead publishers stay dead, and lost blocks stay lost.
func (w *world) heal() {
	w.net.Mend(func(simnet.Link) bool { return true })
	for _, m := range w.machines {
		if m.runs(indexerKind) && !m.member {
			continue
		}
		w.net.SetOffline(m.addr, false)
		m.mount()
		m.setHung(false)
		m.start()
		m.setDisk(simdisk.Healthy)
	}
	w.locked(func() {
		for _, p := range w.publishers {
			p.delay = 0
			p.stopStream()
		}
		w.noteContacts()
	})
}

// undoRestrictions reverts what only an operator can revert: edits of the pool file, freezes and clones.
func (w *world) undoRestrictions() {
	primary := w.primary().operator()
	for _, m := range w.machines {
		if m.unlisted {
			w.locked(func() { m.unlisted = false })
			w.updatePoolFile()
		}
	}
	for _, m := range w.running(indexerKind) {
		if m.cloneOf != nil {
			m.replaceDisk(nil)
			w.locked(func() { m.member = false })
		} else if m.needsUnfreeze() {
			w.logResult(primary.Unfreeze(w.ctx, m.url(adminPort), assigner.Wish{}))
		}
	}
	for _, m := range w.listedClones() {
		w.logResult(primary.Remove(w.ctx, m.url(adminPort), false, assigner.Wish{}))
	}
}

// needsUnfreeze reports whether the operator has to unfreeze an indexer. A machine with a size, or one whose disk another program has
// filled, must unfreeze automatically, unless an operator has frozen it.
func (m *machine) needsUnfreeze() bool {
	node, err := m.admin().Node(m.w.ctx)
	return err == nil && node.Frozen && (node.FrozenBy == admin.FrozenByRequest || !m.w.shape.hasCapacity() && !m.filled)
}

// listedClones returns the clones that have been stopped, but whose addresses the primary assigner still lists. The assigner refuses
// to remove such an address for as long as it takes the clone for the original.
func (w *world) listedClones() (clones []*machine) {
	for _, m := range w.machines {
		isListed := func(member assigner.Member) bool { return member.Admin == m.url(adminPort) }
		if m.cloneOf != nil && !m.member && slices.ContainsFunc(w.primary().poolPage().Members, isListed) {
			clones = append(clones, m)
		}
	}
	return clones
}

// hasClones reports whether a clone is still a member, or is listed as one.
func (w *world) hasClones() bool {
	return slices.ContainsFunc(w.members(), func(m *machine) bool { return m.cloneOf != nil }) || len(w.listedClones()) > 0
}

func (w *world) unblockAll() {
	for _, p := range w.publishers {
		if p.blocked {
			w.unblock(p)
		}
	}
}

// hasDestroyedContent reports whether the only replica of a record was on a destroyed disk, and its publisher no longer serves it.
func (w *world) hasDestroyedContent() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.records, func(r *record) bool {
		return r.excused && r.removal == nil && !r.publisher.serves(r.added) && len(w.holders(r)) == 0
	})
}

// attendToDamage checks each damaged store, as the weekly scrub would, and restarts a daemon that has failed, as its supervisor
// would.
func (w *world) attendToDamage(since time.Time) {
	for _, m := range w.machines {
		if !m.member || !m.damaged {
			continue
		}
		m.start()
		if m.proc != nil && time.Since(since) < time.Minute {
			m.runJob(admin.JobCheck)
		}
	}
}

// damageOf returns the error with which an indexer has exited, or the detail of its store-damaged or store-restored condition. It
// returns "" if there is neither.
func (w *world) damageOf(m *machine) (damage string) {
	w.locked(func() {
		if m.exit != nil {
			damage = m.exit.Error()
		}
	})
	// The error is ignored, because the lookups already detect an indexer that does not respond.
	report, _ := m.askHealth(membership.Admin)
	for _, c := range report.Conditions {
		if c.Code == health.StoreDamaged || c.Code == health.StoreRestored { // the more severe condition is listed first
			return c.Detail
		}
	}
	return damage
}

// settle ends all faults, and checks that the pool recovers and has lost nothing.
func (w *world) settle() {
	w.heal()
	time.Sleep(10 * time.Second)
	hadClones := w.hasClones()
	w.unblockAll()
	w.awaitReturns()
	start := time.Now()
	nextRemedy, lastAction := start.Add(operatorPatience), start
	for {
		for _, m := range w.members() {
			m.rejoin()
		}
		w.attendToDamage(start)
		w.undoRestrictions()
		if hadClones && !w.hasClones() {
			hadClones = false
			w.unblockAll() // the pool refuses to allow a deleted provider until the operator has removed the clones
		}
		defects := w.defects()
		if len(defects) == 0 {
			w.locked(func() {
				w.completeResyncs()
				w.replicated = min(w.shape.replicas, len(w.members())) > 1
				if w.shape.serve > 0 && w.faultlessSince.IsZero() {
					w.faultlessSince = time.Now()
				}
			})
			return
		}
		if time.Since(start) > *recoverWithin {
			w.reportAll(defects)
			return
		}
		if time.Now().After(nextRemedy) && w.followRemedy() {
			nextRemedy, lastAction = time.Now().Add(remedyPatience), time.Now()
		}
		time.Sleep(2*time.Second + time.Since(lastAction)/5)
	}
}

// defects returns the ways in which the pool differs from one that has recovered.
func (w *world) defects() (defects []violation) {
	if w.shape.serve > 0 {
		defects = w.membershipDefects()
	}
	for _, f := range w.running(frontendKind) {
		s := w.lookUpAll(f)
		if s.err != nil {
			defects = append(defects, violation{property: recovers, machine: f, text: s.err.Error()})
		}
		w.locked(func() {
			for _, r := range w.records {
				if property, text := w.recordDefect(r, s); text != "" {
					defects = append(defects, violation{property: property, record: r, text: fmt.Sprint(text, "; it is on ", w.holders(r))})
				}
			}
		})
	}
	for _, m := range w.running(indexerKind) {
		if m.member && m.draining {
			if _, err := w.primary().operator().Remove(w.ctx, m.url(adminPort), true, assigner.Wish{}); err != nil {
				defects = append(defects, violation{property: recovers, machine: m, text: "the drain does not end: " + err.Error()})
			}
		}
	}
	for _, m := range w.machines {
		if !m.member || !m.damaged {
			continue
		}
		if damage := w.damageOf(m); damage != "" {
			defects = append(defects, violation{property: recovers, machine: m, text: "the damage is not repaired: " + damage})
		}
	}
	w.locked(func() {
		for _, m := range w.members() {
			if m.filled && m.isFrozenBy(admin.FrozenByPercent, admin.FrozenByFree) {
				defects = append(defects, violation{property: recovers, machine: m, text: "stays frozen, although its disk has room"})
			}
		}
	})
	for _, m := range w.listedClones() {
		defects = append(defects, violation{property: recovers, machine: m, text: "the clone cannot be removed"})
	}
	if detail := w.underReplicated(); detail != "" {
		defects = append(defects, violation{property: recovers, text: "health reports " + detail})
	}
	if w.shape.hasCapacity() && len(defects) == 0 {
		defects = w.capacityDefects()
	}
	return defects
}

// underReplicated returns the primary assigner's report of missing replicas, or "" if the pool has too few indexers to create them.
// Property 4 (see doc.go) applies only to a healthy pool, so without this check a pool could satisfy it by never being healthy.
func (w *world) underReplicated() string {
	if w.hasDestroyedContent() {
		return "" // health rightly reports that content as missing
	}
	for _, p := range w.publishers {
		if w.wantedReplicas(p) < cmp.Or(p.replicas, w.shape.replicas) {
			return ""
		}
	}
	// The error is ignored, because an assigner that fails to start is reported elsewhere.
	report, _ := w.primary().askHealth(membership.Pool)
	for _, c := range report.Conditions {
		if c.Code == health.UnderReplicated {
			return c.Detail
		}
	}
	if strings.HasSuffix(report.Doubt, "not replicated yet") {
		return report.Survival
	}
	return ""
}

// recordDefect checks a frontend's answer for r against the answer that a recovered pool would give. It returns the violated property and a
// description, which is empty if there is no defect. The caller must hold world.mu.
func (w *world) recordDefect(r *record, s survey) (property, string) {
	p, got := r.publisher, s.outcomes[r]
	switch {
	case r.removal != nil && !r.unspecified && got == found && p.serves(r.removal):
		return recovers, "is not removed"
	case r.resynced && r.removal == nil && !p.blocked && !p.isInactive() && p.serves(r.added) && len(w.holders(r)) < w.wantedReplicas(p):
		return recovers, "is not restored by the resync"
	case !r.visible():
	case got == notFound && r.findable && !r.excused:
		return nothingIsLost, "was findable, and is lost"
	case got != found && p.serves(r.added):
		return recovers, "is not indexed"
	case got != found:
	case r.update != nil && p.serves(r.update) && !slices.Equal(s.metadata[r], r.metadata):
		return recovers, "has outdated metadata"
	case len(w.holders(r)) < w.wantedReplicas(p):
		return recovers, fmt.Sprintf("has fewer than %d replicas", w.wantedReplicas(p))
	case zonesOf(w.holders(r)) < w.wantedZones(p):
		return recovers, fmt.Sprintf("is in fewer than %d zones", w.wantedZones(p))
	case r.added.reported.IsZero() && p.serves(r.added) && !w.shape.unobserved:
		return recovers, "is not reported as indexed"
	}
	return 0, ""
}

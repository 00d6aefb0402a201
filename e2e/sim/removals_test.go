package sim

import (
	"net/netip"
	"slices"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
)

// This file decides when a fault allows the pool to return removed content (property 2). It uses only the faults that the simulation
// has injected, and none of the pool's reports. Callers of all its functions must hold world.mu.

const (
	// removalGrace is how long removed content may be returned after a fault. It includes the frontends' caches.
	removalGrace = time.Minute
	// recoveryNoticedWithin is how long after the end of a fault the pool may still report removals without waiting for the indexer.
	recoveryNoticedWithin = 10 * time.Second
)

// faultState describes the faults of one machine. The zero value means that it has none.
type faultState struct {
	down, hung, damaged, unwritable bool
	hasTwin                         bool // see sharesIdentity
	cutLinks                        int
}

// faultHistory is what the model remembers about the faults of one machine.
type faultHistory struct {
	state   faultState
	started time.Time // the start of its most recent process
	changed time.Time // when a fault last began or ended
}

// noteFaults records the faults that have begun or ended since its last call. A restart counts as a fault, unless property 6 applies to it.
func (w *world) noteFaults() {
	for _, m := range w.machines {
		h := &m.faults
		if h.started.IsZero() {
			if m.proc == nil {
				continue
			}
			h.started = m.proc.started
		}
		var state faultState
		if !w.mustServe(time.Now()) {
			state = m.currentFaults()
		}
		if m.proc != nil && m.proc.started.After(h.started) {
			if !w.mustServe(m.proc.started) {
				h.changed, h.state.down = m.proc.started, false
			}
			h.started = m.proc.started
		}
		if state != h.state {
			h.state, h.changed = state, time.Now()
		}
	}
}

func (m *machine) currentFaults() faultState {
	if m.proc == nil {
		return faultState{down: m.member || !m.runs(indexerKind)}
	}
	disk := m.proc.disk.State()
	state := faultState{hung: m.hung, damaged: m.damaged, unwritable: disk != simdisk.Healthy && disk != simdisk.NearlyFull}
	state.hasTwin = m.sharesIdentity()
	countCut := func(other netip.Addr) {
		if m.w.net.IsCut(simnet.Link{From: m.addr, To: other}) || m.w.net.IsCut(simnet.Link{From: other, To: m.addr}) {
			state.cutLinks++
		}
	}
	for _, other := range m.w.machines {
		countCut(other.addr)
	}
	for _, p := range m.w.publishers {
		countCut(p.addr)
	}
	return state
}

// isInRemovalGrace reports whether a lookup that was sent to frontend f may return a record whose removal has been reported.
//
// That requires an indexer that may have had the record, and had a fault at the time of the report or later. The minute counts from the
// report, even if the fault lasts. It starts again when a fault of that indexer or of the frontend begins or ends.
func (w *world) isInRemovalGrace(f *machine, r *record, sent time.Time) bool {
	w.noteFaults()
	hadRecord := slices.Concat(r.removedFrom, w.holders(r))
	isRecent := func(t time.Time) bool { return sent.Sub(t) < removalGrace }
	return slices.ContainsFunc(w.machines, func(m *machine) bool {
		h := &m.faults
		mayHaveHadRecord := slices.Contains(hadRecord, m) || slices.Contains(m.content, r)
		hadFault := h.state != faultState{} || h.changed.Add(recoveryNoticedWithin).After(r.removal.reported)
		return mayHaveHadRecord && hadFault && (isRecent(r.removal.reported) || isRecent(h.changed) || isRecent(f.faults.changed))
	})
}

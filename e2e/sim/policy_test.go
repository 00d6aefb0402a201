package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
)

// This file has the steps that change the pool's policy for a provider, and checks that blocked content is never returned (property 7).

// blockedWithin is how long a change of the policy may take to reach all clients.
const blockedWithin = 10 * time.Second

// poolBlock is a block that the pool has acknowledged.
type poolBlock struct {
	since   time.Time
	deletes bool
	// witnesses has the indexers that had been working for a while at that time, and their processes.
	witnesses map[*machine]*process
}

// blockInPool blocks or deletes a provider in the whole pool.
func (w *world) blockInPool(c *assigner.Client, p *publisher, action string) {
	w.locked(func() { // a command that fails can still take effect
		p.blocked, p.blockRequested = true, true
		p.deleted = p.deleted || action != "block"
		p.wasDeleted = p.wasDeleted || p.deleted
	})
	if !w.logResult(c.ChangeProvider(w.ctx, p.id, action, nil, assigner.Wish{})) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p.block = &poolBlock{since: time.Now(), deletes: action != "block", witnesses: make(map[*machine]*process)}
	for _, m := range w.members() {
		if !w.isImpaired(m) && min(time.Since(m.impaired), time.Since(m.proc.started)) > blockedWithin {
			p.block.witnesses[m] = m.proc
		}
	}
}

// allowInPool lifts a block of the whole pool, if there is one. Once the pool agrees to that, no indexer may have deleted content.
func (w *world) allowInPool(p *publisher) error {
	if !p.blockRequested {
		return nil
	}
	var mustBeGone []*record
	w.locked(func() {
		for _, r := range w.records {
			if r.provider() != p || !p.deleted {
				continue
			}
			r.deleted, r.resynced = r.deleted || !r.unspecified, false
			r.unspecified = true // a new replica may fetch it from the publisher again
			if r.publisher.host == nil && p.block != nil && p.block.deletes && len(w.witnessesOf(p.block)) > 0 {
				mustBeGone = append(mustBeGone, r)
			}
		}
		p.block = nil
	})
	if _, err := w.primary().operator().ChangeProvider(w.ctx, p.id, "allow", nil, assigner.Wish{}); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p.blockRequested, p.deleted = false, false
	for _, r := range mustBeGone {
		if holders := w.holders(r); len(holders) > 0 {
			w.report(violation{property: blockedIsHidden, record: r, text: fmt.Sprint("was deleted, but is on ", holders)})
		}
	}
	return nil
}

// isCutOff reports whether a machine is hung, or has lost a connection to or from any other. The caller must hold world.mu.
func (w *world) isCutOff(m *machine) bool {
	return m.hung || slices.ContainsFunc(w.machines, func(other *machine) bool {
		return w.net.IsCut(simnet.Link{From: m.addr, To: other.addr}) || w.net.IsCut(simnet.Link{From: other.addr, To: m.addr})
	})
}

// witnessesOf returns the members that have worked without interruption since a block. The caller must hold world.mu.
func (w *world) witnessesOf(b *poolBlock) []*machine {
	return slices.DeleteFunc(w.members(), func(m *machine) bool {
		return m.proc != b.witnesses[m] || w.isImpaired(m) || m.impaired.After(b.since)
	})
}

// mustHide reports whether a frontend must omit a provider from a lookup that was sent at the given time. If faults can overlap,
// that requires a connection to an indexer that knows of the block. The caller must hold world.mu.
func (w *world) mustHide(f *machine, p *publisher, sent time.Time) bool {
	if p.block == nil || sent.Sub(p.block.since) < blockedWithin {
		return false
	}
	if w.shape.serve > 0 && !w.shape.overlapping {
		return true
	}
	return len(w.witnessesOf(p.block)) > 0 && !w.isCutOff(f) && sent.Sub(f.cutOff) >= blockedWithin
}

package sim

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
)

// This file says which of the script's faults affect a machine. Callers of all its functions must hold world.mu.

// responds reports whether the machine's daemon is running, and does not hang.
func (m *machine) responds() bool { return m.proc != nil && m.exit == nil && !m.hung }

// reaches reports whether both machines respond, and the network carries m's requests to the other.
func (m *machine) reaches(other *machine) bool {
	isOffline := m != other && (m.w.net.IsOffline(m.addr) || m.w.net.IsOffline(other.addr))
	return m.responds() && other.responds() && !isOffline && !m.w.net.IsCut(simnet.Link{From: m.addr, To: other.addr})
}

// isWritable reports whether the disk of a running machine accepts writes.
func (m *machine) isWritable() bool {
	state := m.proc.disk.State()
	return state == simdisk.Healthy || state == simdisk.NearlyFull
}

// hasDamagedFile reports whether the store of a running indexer still has a file that the script has damaged.
func (m *machine) hasDamagedFile() bool {
	return m.damaged && slices.ContainsFunc(m.damagedFiles, func(name string) bool {
		_, err := m.proc.disk.Stat(filepath.Join(m.proc.disk.Dir, name))
		return err == nil
	})
}

// sharesIdentity reports whether the indexer is a clone, or the pool has a clone of it. Only one of the two then gets announces.
func (m *machine) sharesIdentity() bool {
	return m.cloneOf != nil || slices.ContainsFunc(m.w.members(), func(clone *machine) bool { return clone.cloneOf == m })
}

// isSound reports whether the pool can rely on what a running indexer has. One that has only just started does not count, because
// frontends still treat it as down. Neither does one that an operator has deleted from the pool file.
func (m *machine) isSound() bool {
	return m.cloneOf == nil && !m.hasDamagedFile() && m.proc.disk.State() != simdisk.Stalled &&
		time.Since(m.started) > invisibleAfter && !(m.unlisted && m.w.shape.poolFile)
}

// isImpaired reports whether a fault keeps an indexer from applying changes.
func (w *world) isImpaired(m *machine) bool {
	if !m.responds() || !m.isWritable() || m.hasDamagedFile() || m.sharesIdentity() || m.unlisted && w.shape.poolFile {
		return true
	}
	return slices.ContainsFunc(w.publishers, func(p *publisher) bool { return w.net.IsCut(simnet.Link{From: m.addr, To: p.addr}) }) ||
		slices.ContainsFunc(w.running(assignerKind), func(a *machine) bool { return w.net.IsCut(simnet.Link{From: a.addr, To: m.addr}) })
}

// isFaulty reports whether any fault affects a machine of the pool.
func (w *world) isFaulty(m *machine) bool {
	if m.runs(indexerKind) {
		return m.member && (w.isImpaired(m) || w.isCutOff(m) || m.proc.disk.State() != simdisk.Healthy)
	}
	return !m.responds() || w.isCutOff(m)
}

package diskwatch

import (
	"sync"
	"time"
)

// The checkpoint of a running snapshot keeps the files that compactions replace. A freeze moves publishers, so that temporary space must
// not cause one. Nor may it fill the volume: the Watch then ends the snapshot.

const (
	// pinnedLinger is how long the space of a deleted checkpoint may stay in use, because the snapshot still has files open.
	pinnedLinger = time.Minute
	// A checkpoint must leave 1/minFreeDivisor of a file system that has no reserve.
	minFreeDivisor = 100
)

// Checkpoints is the part of the manager of checkpoints that a Watch needs.
type Checkpoints interface {
	// Dir returns the directory that contains the checkpoints. It need not exist.
	Dir() string
	// RevokeForSpace deletes the current checkpoint, if there is one.
	RevokeForSpace()
}

// pinnedMeter measures the space that only a checkpoint uses. It is safe for concurrent use. A nil meter always measures 0.
type pinnedMeter struct {
	Checkpoints

	mu     sync.Mutex
	peak   uint64
	peakAt time.Time
}

// pinned is a measurement of a pinnedMeter, in bytes.
type pinned struct {
	now    uint64
	recent uint64 // it includes a checkpoint that was deleted within pinnedLinger
}

func (m *pinnedMeter) measure() pinned {
	if m == nil {
		return pinned{}
	}
	bytes := uint64(directoryBytes(m.Dir(), nil))
	m.mu.Lock()
	defer m.mu.Unlock()
	if bytes >= m.peak || time.Since(m.peakAt) >= pinnedLinger {
		m.peak, m.peakAt = bytes, time.Now()
	}
	return pinned{now: bytes, recent: m.peak}
}

// isCrowdedByCheckpoint reports whether the store is about to need the space of the checkpoint. A frozen store needs little, and must
// remain able to take snapshots.
func (v *volume) isCrowdedByCheckpoint(limit float64, frozen bool) bool {
	if v.pinned.now == 0 {
		return false
	}
	if v.quota { // its usage omits the checkpoint, which may borrow half of the reserve for compactions
		return limit >= 0 && v.pinned.now > v.usage.Free+v.reserved/2
	}
	needed := v.minFree
	if needed == 0 {
		needed = uint64(v.size()) / minFreeDivisor
	}
	if frozen {
		needed /= 2
	}
	// If something else has filled the disk, deleting a small checkpoint would not help.
	return v.usage.Free < needed && v.pinned.now >= min(needed-v.usage.Free, v.usage.Free)
}

// withoutCheckpoint returns v with the usage that remains after the snapshot.
func (v *volume) withoutCheckpoint() *volume {
	if v.quota || v.pinned.recent == 0 {
		return v
	}
	after, freed := *v, min(v.pinned.recent, v.usage.Used)
	after.usage.Used -= freed
	after.usage.Free += freed
	return &after
}

package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/internal/wait"
)

// syncer makes commits durable in the background: every SyncEvery, or after
// SyncBytes, it syncs the write-ahead log and then moves the watermark.
//
//	commits   1 2 3 4 5 6 7 8
//	                ▲       ▲
//	         durable         applied; visible to Find
//
// If there are new keys since the last sync, it also waits until all followers (followers.go)
// have them, which is a few milliseconds, and two seconds if one of them is gone.
//
// The log is replayed as a prefix, so what is durable is exactly the state of
// the store when the sync began. The syncer keeps a snapshot of that state,
// which is what DurableProgress and AdState.Durable read.
type syncer struct {
	s *DB

	one      sync.Mutex // held during a sync
	followed uint64     // followers have all keys before this one; guarded by one

	seq      Seq // last commit; guarded by DB.Mu
	unsynced atomic.Int64
	kick     chan struct{}   // has the syncer sync before its time
	hasten   chan struct{}   // the same, but once in hastenEvery at most
	quit     <-chan struct{} // closed when this life ends

	mu      sync.RWMutex
	durable Seq
	waiting time.Time     // when the oldest commit after the last sync began was made; zero: none
	syncing time.Time     // the same for the sync under way
	moved   chan struct{} // closed and replaced when durable moves
	stopped bool          // durable will not move again
	disk    *Disk         // of this life
	lost    span          // from the first commit that a failure has lost to the last one

	reading sync.RWMutex     // held while the snapshot is read, or replaced
	snap    *pebble.Snapshot // the durable state
	dying   []dying          // by commits that are not durable
}

// Seq numbers the commits of one process run, from 1. It starts anew at every
// Open.
type Seq uint64

// span is the commits with from < Seq ≤ to.
type span struct{ from, to Seq }

// dying are record IDs that are dead once a commit is durable.
type dying struct {
	seq Seq
	ids []uint64
}

// begin begins a life, in which all that the database has is durable. It returns how many commits
// of the life before are lost. Numbers go on behind theirs.
func (y *syncer) begin(quit <-chan struct{}) (lost Seq) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.disk, y.snap, y.quit = y.s.Disk, y.s.Rows.NewSnapshot(), quit
	y.unsynced.Store(0)
	y.dying, y.waiting, y.syncing = nil, time.Time{}, time.Time{}
	if lost = y.seq - y.durable; lost > 0 {
		if y.lost.to == 0 {
			y.lost.from = y.durable
		}
		y.lost.to = y.seq
	}
	y.durable = y.seq
	close(y.moved)
	y.moved = make(chan struct{})
	return lost
}

// wasLost tells whether a failure has lost a commit. It is also true of the commits between two
// failures, whose callers have long had their answer. The caller holds mu.
func (y *syncer) wasLost(seq Seq) bool { return y.lost.from < seq && seq <= y.lost.to }

// hastenEvery bounds how often SyncShortly causes a sync.
const hastenEvery = 50 * time.Millisecond

func (y *syncer) run() {
	tick := time.Tick(y.s.Config.SyncEvery)
	hasten, rested := y.hasten, (<-chan time.Time)(nil)
	for {
		select {
		case <-y.quit:
			return
		case <-tick:
		case <-y.kick:
		case <-hasten:
			hasten, rested = nil, time.After(hastenEvery)
		case <-rested:
			hasten = y.hasten
			continue
		}
		_ = y.s.Space.Admit(0) // room may come back while nothing is put
		if y.unsynced.Load() > 0 {
			_ = y.Sync() // the failure was logged where it happened
		}
		for _, t := range y.s.tasks {
			t.Soon()
		}
	}
}

// wrote counts bytes that went to the log.
func (y *syncer) wrote(n int) {
	if y.unsynced.Add(int64(n)) >= y.s.Config.SyncBytes {
		wait.Wake(y.kick)
	}
}

// committed numbers a commit that was just applied, and notes which record IDs
// are dead once it is durable. The caller holds DB.Mu.
func (y *syncer) committed(dead []uint64) Seq {
	y.seq++
	y.mu.Lock()
	defer y.mu.Unlock()
	if len(dead) > 0 {
		y.dying = append(y.dying, dying{y.seq, dead})
	}
	if y.waiting.IsZero() {
		y.waiting = time.Now()
	}
	return y.seq
}

// Sync makes everything applied so far durable.
func (y *syncer) Sync() error {
	y.one.Lock()
	defer y.one.Unlock()
	start := time.Now()
	seq, snap := y.capture()
	keys := y.s.tail.end()
	if err := y.s.syncLog(); err != nil {
		return errors.Join(err, snap.Close())
	}
	y.s.Metrics.syncSeconds.Observe(time.Since(start).Seconds())
	if keys > y.followed {
		start = time.Now()
		if y.s.tail.await(keys, y.quit) {
			y.followed = keys
		}
		y.s.Metrics.followSeconds.Observe(time.Since(start).Seconds())
	}
	return y.publish(seq, snap).Close()
}

// capture takes a snapshot of the rows that the sync will cover: each change in the
// snapshot is in the log already.
func (y *syncer) capture() (Seq, *pebble.Snapshot) {
	y.s.Mu.Lock()
	defer y.s.Mu.Unlock()
	y.unsynced.Store(0)
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.syncing.IsZero() { // else the last sync failed
		y.syncing = y.waiting
	}
	y.waiting = time.Time{}
	return y.seq, y.s.Rows.NewSnapshot()
}

// publish moves the watermark, the snapshot first, and returns the snapshot it
// replaces.
func (y *syncer) publish(seq Seq, snap *pebble.Snapshot) *pebble.Snapshot {
	y.reading.Lock()
	old := y.snap
	y.snap = snap
	y.reading.Unlock()
	y.mu.Lock()
	defer y.mu.Unlock()
	if !y.syncing.IsZero() {
		y.s.Metrics.durableSeconds.Observe(time.Since(y.syncing).Seconds())
	}
	y.durable, y.syncing = seq, time.Time{}
	close(y.moved)
	y.moved = make(chan struct{})
	for len(y.dying) > 0 && y.dying[0].seq <= seq {
		y.s.Dead.add(y.dying[0].ids)
		y.dying = y.dying[1:]
	}
	return old
}

// stop wakes the callers of WaitDurable, after the last life.
func (y *syncer) stop() {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.stopped = true
	close(y.moved)
}

// lag is the age of the oldest commit that is not durable.
func (y *syncer) lag() time.Duration {
	y.mu.RLock()
	defer y.mu.RUnlock()
	for _, t := range []time.Time{y.syncing, y.waiting} {
		if !t.IsZero() {
			return time.Since(t)
		}
	}
	return 0
}

// Read runs fn on the durable state.
func (y *syncer) Read(fn func(pebble.Reader) error) error {
	y.reading.RLock()
	defer y.reading.RUnlock()
	return fn(y.snap)
}

// Durable returns the last commit that survives power loss. All before do too, except
// those of which WaitDurable says ErrFailed.
func (c *Store) Durable() Seq {
	c.s.Syncer.mu.RLock()
	defer c.s.Syncer.mu.RUnlock()
	return c.s.Syncer.durable
}

// WaitDurable returns nil when commit seq and all before are durable, except those that
// a failure has lost. It does not hasten the sync. Errors: that of ctx; ErrFailed if
// the commit is lost, or if the store has failed before it was durable; ErrClosed.
func (c *Store) WaitDurable(ctx context.Context, seq Seq) error {
	y := c.s.Syncer
	for {
		y.mu.RLock()
		durable, lost, stopped, moved, disk := y.durable, y.wasLost(seq), y.stopped, y.moved, y.disk
		y.mu.RUnlock()
		if lost {
			return fmt.Errorf("commit %d was lost: %w", seq, ErrFailed)
		}
		if durable >= seq {
			return nil
		}
		if err := disk.Err(); err != nil {
			return err
		}
		if stopped {
			return ErrClosed
		}
		select {
		case <-moved:
		case <-disk.failed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// SyncSoon makes all commits before the call durable as soon as the disk allows, and does not
// wait for it. Callers that then use WaitDurable share a sync with all commits that are made
// while the sync before is under way.
func (c *Store) SyncSoon() { wait.Wake(c.s.Syncer.kick) }

// SyncShortly is SyncSoon for callers that do not wait: the sync begins within 50 ms, and all calls
// of that time share it.
func (c *Store) SyncShortly() { wait.Wake(c.s.Syncer.hasten) }

// Flush hands all commits before the call to the operating system, so that they survive
// the end of the process, however sudden. Power loss needs more: see Durable. It does
// not wait for the disk.
func (c *Store) Flush() error {
	return c.s.Write("flush store", nil, func() error { return c.s.Log.Flush() }) // not before Write: a recovery replaces Log
}

// Sync makes all commits before the call durable.
func (c *Store) Sync() error { return c.s.Write("sync store", nil, c.s.Syncer.Sync) }

package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// syncer makes commits durable in the background. After every SyncEvery interval or SyncBytes of writes, it
// syncs the write-ahead log and then advances the durable watermark.
//
//	commits   1 2 3 4 5 6 7 8
//	                ▲       ▲
//	         durable         applied; visible to Find
//
// If index keys were added since the last sync, the syncer also waits until all followers (frontends that keep a copy
// of the keys) have received those keys; see followers.go. This usually takes a few milliseconds, and up to two seconds
// if a follower has disappeared.
//
// Recovery replays a prefix of the log, so a sync guarantees exactly the state that the store had when the sync
// started. The syncer keeps a snapshot of that state for DurableProgress and AdState.Durable.
type syncer struct {
	s *DB

	syncMu   wait.Mutex // serializes syncs
	followed uint64     // number of index keys that frontends are known to have received; guarded by syncMu

	seq         Seq              // last commit; guarded by DB.txMu
	changed     map[peer.ID]bool // peers changed by the commits that no sync has captured; guarded by DB.txMu
	unsynced    atomic.Int64
	syncNow     chan struct{}   // requests an immediate sync
	syncShortly chan struct{}   // like syncNow, but limited to one sync per minSyncInterval
	quit        <-chan struct{} // closed when the databases are about to be closed or reopened

	mu             sync.RWMutex
	durable        Seq
	waiting        time.Time     // time of the oldest commit that is waiting for a sync to start; zero if none
	syncing        time.Time     // time of the oldest commit covered by the running sync; zero if none
	durableChanged chan struct{} // closed and replaced when y.durable advances
	stopped        bool          // the store is closed, so no further commit will become durable
	disk           *Disk         // the file system that the open databases use
	lost           span          // smallest range of sequence numbers that includes all commits lost to disk failures

	snapMu          sync.RWMutex     // guards snap
	snap            *pebble.Snapshot // snapshot of the rows that are durable
	pendingRemovals []pendingRemoval // IDs removed by commits that are not durable yet
}

// Seq is the sequence number of a commit. It starts at 1 after each Open.
type Seq uint64

// span is the range of commits with from < Seq ≤ to.
type span struct{ from, to Seq }

// pendingRemoval lists the record IDs that commit seq removes. They are added to the dead set when that commit is
// durable.
type pendingRemoval struct {
	seq Seq
	ids []uint64
}

// reset resets the syncer after the databases have been opened or reopened, when their entire state is durable. It
// returns the number of commits that a disk failure lost before the reopening. The sequence numbers of those commits
// are not reused.
func (y *syncer) reset(quit <-chan struct{}) (lost Seq) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.disk, y.snap, y.quit = y.s.Disk, y.s.Rows.NewSnapshot(), quit
	y.unsynced.Store(0)
	y.changed = make(map[peer.ID]bool)
	y.pendingRemovals, y.waiting, y.syncing = nil, time.Time{}, time.Time{}
	lost = y.seq - y.durable
	if lost > 0 {
		if y.lost.to == 0 {
			y.lost.from = y.durable
		}
		y.lost.to = y.seq
	}
	y.durable = y.seq
	close(y.durableChanged)
	y.durableChanged = make(chan struct{})
	return lost
}

// wasLost reports whether a commit was lost to a disk failure. Only one range of lost commits is stored, so after two
// failures, wasLost also returns true for the durable commits in between. That is harmless, because the callers of
// those commits stopped waiting long ago. The caller must hold y.mu.
func (y *syncer) wasLost(seq Seq) bool { return y.lost.from < seq && seq <= y.lost.to }

// minSyncInterval is how long SyncShortly waits after the syncer's previous sync. If announces arrive more often than
// that, their syncs make the other commits durable too, and SyncShortly costs nothing.
const minSyncInterval = 50 * time.Millisecond

func (y *syncer) run() {
	tick := time.Tick(y.s.Config.SyncEvery)
	hasten, rested := y.syncShortly, (<-chan time.Time)(nil)
	for {
		runTasks := false
		select {
		case <-y.quit:
			return
		case <-tick:
			runTasks = true
		case <-y.syncNow:
			runTasks = y.unsynced.Load() >= y.s.Config.SyncBytes
		case <-hasten:
		case <-rested:
			hasten = y.syncShortly
			continue
		}
		_ = y.s.Space.Admit(0) // detect freed disk space even when no Put is running
		if y.unsynced.Load() > 0 {
			hasten, rested = nil, time.After(minSyncInterval)
			_ = y.Sync() // the error can be ignored, because Disk has already logged the failure
		}
		if runTasks {
			for _, t := range y.s.tasks {
				t.Soon()
			}
		}
	}
}

// noteWrite records that n bytes were appended to the log, and triggers a sync if SyncBytes is reached.
func (y *syncer) noteWrite(n int) {
	if y.unsynced.Add(int64(n)) >= y.s.Config.SyncBytes {
		wait.Wake(y.syncNow)
	}
}

// noteCommit assigns a sequence number to a commit that was just applied. The commit's removedIDs are added to the dead
// set once the commit is durable. The caller must hold DB.txMu.
func (y *syncer) noteCommit(removedIDs []uint64, changed []peer.ID) Seq {
	y.seq++
	for _, id := range changed {
		y.changed[id] = true
	}
	y.mu.Lock()
	defer y.mu.Unlock()
	if len(removedIDs) > 0 {
		y.pendingRemovals = append(y.pendingRemovals, pendingRemoval{y.seq, removedIDs})
	}
	if y.waiting.IsZero() {
		y.waiting = time.Now()
	}
	return y.seq
}

// Sync makes everything applied so far durable.
func (y *syncer) Sync() error {
	y.syncMu.Lock()
	defer y.syncMu.Unlock()
	start := time.Now()
	seq, snap, changed := y.capture()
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
	return y.publish(seq, snap, changed).Close()
}

// capture returns the state that the next sync will make durable: the last commit, a snapshot of the rows, and the peers
// that have changed since the last call. Every change in the snapshot has already been appended to the log.
func (y *syncer) capture() (Seq, *pebble.Snapshot, []peer.ID) {
	y.s.txMu.Lock()
	defer y.s.txMu.Unlock()
	y.unsynced.Store(0)
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.syncing.IsZero() { // y.syncing is already set only if the previous sync failed
		y.syncing = y.waiting
	}
	y.waiting = time.Time{}
	changed := slices.Collect(maps.Keys(y.changed))
	y.changed = make(map[peer.ID]bool)
	return y.seq, y.s.Rows.NewSnapshot(), changed
}

// publish installs snap as the durable state and then marks all commits up to seq as durable. It returns the previous
// snapshot, which the caller must close.
func (y *syncer) publish(seq Seq, snap *pebble.Snapshot, changed []peer.ID) *pebble.Snapshot {
	y.snapMu.Lock()
	old := y.snap
	y.snap = snap
	y.snapMu.Unlock()
	y.s.ChangeLog.Note(changed...)
	y.mu.Lock()
	defer y.mu.Unlock()
	if !y.syncing.IsZero() {
		y.s.Metrics.durableSeconds.Observe(time.Since(y.syncing).Seconds())
	}
	y.durable, y.syncing = seq, time.Time{}
	close(y.durableChanged)
	y.durableChanged = make(chan struct{})
	for len(y.pendingRemovals) > 0 && y.pendingRemovals[0].seq <= seq {
		y.s.Dead.add(y.pendingRemovals[0].ids)
		y.pendingRemovals = y.pendingRemovals[1:]
	}
	return old
}

// stop wakes all callers of WaitDurable when the store is closed.
func (y *syncer) stop() {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.stopped = true
	close(y.durableChanged)
}

// lag returns the age of the oldest commit that is not durable, or 0 if there is none.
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

// Read calls fn with a snapshot of the durable state.
func (y *syncer) Read(fn func(pebble.Reader) error) error {
	y.snapMu.RLock()
	defer y.snapMu.RUnlock()
	return fn(y.snap)
}

// Durable returns the latest commit that would survive a power loss. All earlier commits are also durable,
// except those lost to a disk failure, for which WaitDurable returns ErrFailed.
func (c *Store) Durable() Seq {
	c.s.Syncer.mu.RLock()
	defer c.s.Syncer.mu.RUnlock()
	return c.s.Syncer.durable
}

// WaitDurable waits until commit seq is durable. All earlier commits are then durable too, unless a disk
// failure lost them. WaitDurable does not trigger a sync.
//
// It returns ErrFailed if the commit was lost or the disk failed before the commit became durable, ErrClosed if
// the store was closed, and ctx.Err() if ctx is done.
func (c *Store) WaitDurable(ctx context.Context, seq Seq) error {
	y := c.s.Syncer
	for {
		y.mu.RLock()
		durable, lost, stopped, moved, disk := y.durable, y.wasLost(seq), y.stopped, y.durableChanged, y.disk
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

// SyncSoon requests an immediate sync of all earlier commits, and returns without waiting for it. Callers can
// then wait with WaitDurable. All commits made while one sync is running share the next sync.
func (c *Store) SyncSoon() { wait.Wake(c.s.Syncer.syncNow) }

// SyncShortly is like SyncSoon, but is meant for callers that do not wait for the result. The sync starts
// within 50 ms, and is shared by all calls in that interval.
func (c *Store) SyncShortly() { wait.Wake(c.s.Syncer.syncShortly) }

// Flush writes all earlier commits to the operating system, so that they survive a crash of the process. It
// does not sync, so they may not survive a power loss; see Durable.
func (c *Store) Flush() error {
	// A recovery replaces c.s.Log, so read it only inside Write, which keeps a recovery from running.
	return c.s.Write("flush store", nil, func() error { return c.s.Log.Flush() })
}

// Sync makes all commits before the call durable.
func (c *Store) Sync() error { return c.s.Write("sync store", nil, c.s.Syncer.Sync) }

package engine

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// After a disk failure, the store recovers automatically, without restarting the process:
//
//	          write fails          probe succeeds
//	working ───────────────▶ failed ──────────────▶ reopening ──▶ working (next incarnation)
//	                           ▲                        │
//	                           └──── reopening fails ───┘
//
// In the failed state, lookups continue and writes return ErrFailed. During reopening, all methods block.
//
// Reopening works like a restart, except that the process knows how much of the log was durable and discards
// the rest. This is necessary because, after a failed sync, the operating system may still return cached data
// that no later sync will write to disk. Anything appended after that data would be lost.
//
// The reopened store (the next incarnation) therefore starts from exactly the last durable state. Every commit that was
// not durable is treated as lost, and WaitDurable returns ErrFailed for it from then on.

const (
	// minRecoveryBackoff and maxRecoveryBackoff are the bounds of the backoff between recovery attempts. Without the
	// minimum, a disk that fails again immediately would keep the indexer busy with constant recoveries.
	minRecoveryBackoff = time.Second
	maxRecoveryBackoff = 30 * time.Second
	// probeBytes is the size of the file that is written to test a failed disk. It exceeds the size of a single write
	// to the log.
	probeBytes = 1 << 20
	ProbeFile  = "PROBE"
)

// Recovered returns a channel that is closed the next time the store recovers from a disk failure (see
// ErrFailed). As after a restart, commits that were not durable are then lost, so the caller must discard any
// state that it read earlier.
func (c *Store) Recovered() <-chan struct{} {
	c.s.lifecycle.RLock()
	defer c.s.lifecycle.RUnlock()
	return c.s.recovered
}

// recoveryLoop recovers the store after each disk failure, until ctx is done. The backoff continues to grow if the
// disk fails again soon after a recovery.
func (s *DB) recoveryLoop(ctx context.Context) {
	delay, last := s.Config.HealMin, time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.Disk.failed:
		}
		start, cause := time.Now(), s.Disk.Err()
		if start.Sub(last) > s.Config.HealMax {
			delay = s.Config.HealMin
		}
		s.quiesce()
		var reopens wait.Streak
		for !wait.For(ctx, delay) || !s.tryRecovery(cause, &reopens) {
			if ctx.Err() != nil {
				s.Disk.endPause()
				return
			}
			delay = min(2*delay, s.Config.HealMax)
		}
		s.Config.Logger.Info(
			"recovered: the store accepts writes again", "dir", s.Config.Dir, "cause", cause, "elapsed", time.Since(start))
		delay, last = min(2*delay, s.Config.HealMax), time.Now()
	}
}

// quiesce stops all work in a failed store, so that it only serves lookups.
//
// It first halts the index, which releases blocked Puts. It then acquires txMu to wait for the running transaction; no
// new one can start on a failed disk. At that point no writer is waiting for a compaction, so quiesce can safely block
// compactions. If compactions continued, they could write gigabytes of output to memory.
func (s *DB) quiesce() {
	s.Index.Halt()
	s.txMu.Lock()
	//lint:ignore SA2001 the last holder of txMu has left, and Begin lets none in
	s.txMu.Unlock()
	s.Disk.pauseCompactions()
}

// UntilFailure is like the Write method, but for long-running work: it cancels the work's context if the disk fails.
//
// Any method that waits for a compaction must use UntilFailure. Otherwise there would be a deadlock, because
// compactions are blocked in a failed store, and recovery waits for all methods to return.
func (s *DB) UntilFailure(ctx context.Context, operation string, work func(context.Context) error) error {
	return s.Write(operation, nil, func() error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		disk := s.Disk
		go func() {
			select {
			case <-disk.failed:
				cancel(disk.Err())
			case <-ctx.Done():
			}
		}()
		// Include the disk error explicitly. After a failure, the work function may return an uninformative "closed"
		// error just before ctx is canceled.
		return errors.Join(work(ctx), cmp.Or(disk.Err(), context.Cause(ctx)))
	})
}

// tryRecovery makes one recovery attempt and reports whether it succeeded.
func (s *DB) tryRecovery(cause error, reopens *wait.Streak) bool {
	if err := s.probe(cause); err != nil {
		if errors.Is(err, os.ErrNotExist) { // the store's directory is gone
			s.corrupt.CompareAndSwap(nil, &err)
		}
		s.Config.Logger.Debug("the disk is still failing", "dir", s.Config.Dir, "err", err)
		return false
	}
	if err := s.reopen(cause); err != nil {
		if errors.Is(err, rows.ErrCorrupt) || s.Disk.Err() == nil && database.IsDamage(err) {
			s.corrupt.CompareAndSwap(nil, &err) // retries will not help, but a replica can
		}
		level := reopens.Fail(slog.LevelWarn)
		s.Config.Logger.Log(context.Background(), level, "reopening the store failed and will be retried", "dir", s.Config.Dir, "err", err)
		return false
	}
	return true
}

// probe checks that the disk accepts writes again. If the failure was caused by a full disk, it also checks that at
// least Config.ReserveBytes are free.
func (s *DB) probe(cause error) error {
	if vfs.IsNoSpaceError(cause) {
		if err := s.Space.remeasure(); err != nil {
			return err
		}
	}
	fs := s.Config.FS
	name := fs.PathJoin(s.Config.Dir, ProbeFile)
	return cmp.Or(database.WriteFile(fs, name, make([]byte, probeBytes)), fs.Remove(name))
}

// reopen closes and reopens the databases after a disk failure, and reloads the in-memory state. After an error the
// databases remain closed, and every method returns ErrFailed until a later attempt succeeds.
func (s *DB) reopen(cause error) error {
	s.Disk.endPause()
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	start := time.Now()
	if s.down == nil {
		s.down = cause
		_ = s.stopIncarnation() // errors are expected, because the disk has failed
	}
	if err := s.lockDir(); err != nil { // the directory is not locked yet if the file system was read-only
		return err
	}
	s.Disk = s.NewDisk()
	if err := errors.Join(s.openComponents(), s.Disk.Err()); err != nil {
		return errors.Join(err, s.closeComponents())
	}
	lost := s.startIncarnation()
	s.down = nil
	s.Incarnation++
	s.Changes.Add(2) // invalidate cached reads, because commits may have been lost
	s.ProviderVersions.invalidateAll()
	s.ChangeLog.NoteAll()
	close(s.recovered)
	s.recovered = make(chan struct{})
	s.Metrics.failed.Set(0)
	s.Metrics.recoveries.Inc()
	s.Config.Logger.Info("reopened store", "dir", s.Config.Dir, "records", s.totals.Records, "mhs", s.totals.Postings,
		"lost", lost, "elapsed", time.Since(start))
	return nil
}

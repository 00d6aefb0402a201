package engine

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store/internal/database"
)

// A store whose disk failed recovers by itself, in place:
//
//	            write fails                probe succeeds
//	  working ───────────────▶ failed ───────────────────▶ reopening ──▶ working,
//	                           lookups go on,    ▲          methods         next life
//	                           writes: ErrFailed └───────── wait ──┘
//	                                               fails
//
// Reopening is what a restart does, with one thing more: this process knows
// up to where the log was durable, and leaves out what stands behind. After a
// failed sync the system may show bytes that are in its memory only and that
// no later sync will write; building on them would lose what comes after them.
// So a life, which is the time between two openings, leaves to the next exactly what
// was durable. Every commit above the watermark is lost for certain: WaitDurable says
// ErrFailed of it for ever.

const (
	// healMin and healMax bound the time between two attempts to recover. Not
	// below a second: a disk that fails at once again must not keep the node
	// busy.
	healMin = time.Second
	healMax = 30 * time.Second
	// probeBytes is more than the log writes at a time.
	probeBytes = 1 << 20
	ProbeFile  = "PROBE"
)

// Recovered returns a channel that is closed when the store recovers next from a failure
// (ErrFailed). Commits that were not durable are gone then, as after a restart, so the caller
// must not rely on what it read before.
func (c *Store) Recovered() <-chan struct{} {
	c.s.life.RLock()
	defer c.s.life.RUnlock()
	return c.s.recovered
}

// watch brings the store back after each failure, until ctx ends. The store waits longer before it
// tries if it has recovered only a moment ago.
func (s *DB) watch(ctx context.Context) {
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
		s.pause()
		for !wait.For(ctx, delay) || !s.tryRecovery(cause) {
			if ctx.Err() != nil {
				s.Disk.endPause()
				return
			}
			delay = min(2*delay, s.Config.HealMax)
		}
		s.Config.Logger.Info("recovered: the store takes writes again", "dir", s.Config.Dir, "cause", cause, "elapsed", time.Since(start))
		delay, last = min(2*delay, s.Config.HealMax), time.Now()
	}
}

// pause lets work that is under way in a failed store end, and has the store do nothing
// but answer lookups. Puts that wait for the index return. When
// Mu could be taken, no change of rows is under way and none will begin, so
// nothing waits for a compaction any more and they may stand still: they
// would merge gigabytes into memory.
func (s *DB) pause() {
	s.Index.Halt()
	s.Mu.Lock()
	//lint:ignore SA2001 the last holder of Mu has left, and Begin lets none in
	s.Mu.Unlock()
	s.Disk.pause()
}

// UntilFailure is Write for long work, whose context also ends when the disk fails. A method that
// waits for a compaction must use it: compactions stand still in a failed store, and the next life
// begins only when all methods have returned.
func (s *DB) UntilFailure(ctx context.Context, what string, work func(context.Context) error) error {
	return s.Write(what, nil, func() error {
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
		// After a failure work may say only that a part is closed, a moment before ctx ends.
		return errors.Join(work(ctx), cmp.Or(disk.Err(), context.Cause(ctx)))
	})
}

// tryRecovery makes one attempt to recover.
func (s *DB) tryRecovery(cause error) bool {
	if err := s.probe(cause); err != nil {
		s.Config.Logger.Debug("disk is not well yet", "dir", s.Config.Dir, "err", err)
		return false
	}
	if err := s.reopen(cause); err != nil {
		s.Config.Logger.Warn("store could not be reopened, it is tried again", "dir", s.Config.Dir, "err", err)
		return false
	}
	return true
}

// probe finds out whether writing works, and whether there is room if it was
// room that lacked.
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

// reopen begins the next life: it closes the parts, opens them anew and loads
// what is kept in memory. After an error the store is down: no part is open
// and every method gives ErrFailed until the next attempt.
func (s *DB) reopen(cause error) error {
	s.Disk.endPause()
	s.life.Lock()
	defer s.life.Unlock()
	start := time.Now()
	if s.down == nil {
		s.down = cause
		_ = s.endLife() // its errors are those of the failed disk
	}
	if err := s.lockDir(); err != nil { // it was read-only
		return err
	}
	s.Disk = s.NewDisk()
	if err := errors.Join(s.openParts(), s.Disk.Err()); err != nil {
		return errors.Join(err, s.closeParts())
	}
	lost := s.beginLife()
	s.down = nil
	s.Lives++
	s.Changes.Add(2) // some may be taken back
	close(s.recovered)
	s.recovered = make(chan struct{})
	s.Metrics.failed.Set(0)
	s.Metrics.recoveries.Inc()
	s.Config.Logger.Info("reopened store", "dir", s.Config.Dir, "records", s.Totals.Records, "mhs", s.Totals.Postings,
		"lost", lost, "elapsed", time.Since(start))
	return nil
}

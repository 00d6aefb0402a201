package damage

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// After each part of the store, the scrub pauses for scrubRest times as long as it has worked.
	scrubRest = 20
	// saveEvery is how much progress a restart can lose. It is also the delay before a retry.
	saveEvery = time.Minute
)

// Scrub reads the whole store once per interval, until ctx ends. The first pass starts one interval after the first call for this
// data directory. A pass continues after a restart.
func (r *Record) Scrub(ctx context.Context, interval time.Duration) error {
	var errs wait.Streak
	for ctx.Err() == nil {
		err := r.scrubWhenDue(ctx, interval)
		level := errs.Level(err, slog.LevelWarn)
		if err != nil && ctx.Err() == nil {
			r.log.Log(ctx, level, "cannot scrub the store; will retry", "in", saveEvery, "err", err)
			wait.For(ctx, saveEvery)
		}
	}
	return nil
}

// scrubWhenDue finishes the current pass, or else waits for the next one and runs it.
func (r *Record) scrubWhenDue(ctx context.Context, interval time.Duration) error {
	begin := func(s *state) { s.Scrubbed = time.Now() }
	s := r.state.Load()
	if s.Scrubbed.IsZero() {
		return r.change(begin)
	}
	at, damagedRows := s.Cursor, ""
	if at.IsZero() && !wait.For(ctx, interval-time.Since(wait.Past(s.Scrubbed, time.Now()))) {
		return nil
	}
	for saved := time.Now(); ; {
		start := time.Now()
		next, found, err := r.store.Damage.Scrub(ctx, at)
		if err != nil {
			return err
		}
		pause := scrubRest * time.Since(start)
		damagedRows = cmp.Or(damagedRows, found)
		if at.IsZero() || next.IsZero() || time.Since(saved) >= saveEvery {
			// A scrub verifies less than a check, so it never clears the damage of the rows.
			err = r.change(func(s *state) {
				if at.IsZero() {
					begin(s)
				}
				s.Cursor = next
				s.Rows = cmp.Or(damagedRows, s.Rows)
			})
			saved = time.Now()
		}
		if next.IsZero() {
			r.log.Info("scrubbed the store", "elapsed", time.Since(r.state.Load().Scrubbed).Round(time.Second))
			return err
		}
		if err != nil || !wait.For(ctx, min(pause, saveEvery)) {
			return err
		}
		at = next
	}
}

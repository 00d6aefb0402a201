package records

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A reclaim pass frees the space of removed records. It starts automatically when a fifth of the store is garbage (garbage.go), even if
// the store is frozen, and on demand through Compact. It has three steps:
//
//  1. It goes through the index and drops every posting with a dead (removed) record ID, so it does not need to know which
//     multihashes a record had. It rewrites the index in parts, and needs free space for only one part, about 300 MB.
//  2. It deletes the rows under PrefixDead.
//  3. It compacts the rows, because deleted rows keep their space until then.
//
// After a crash, the first two steps start over when they are due again, and the third is always completed.
//
//	removal ─► row under PrefixDead ─► sync ─► ID is dead for lookups and compactions
//	                                              │ reclaim pass
//	                                              ▼
//	                                           row deleted, ID dropped from the dead set

const (
	// cleanupBatchRows is the maximum number of rows that one transaction cleans up.
	cleanupBatchRows = 4096
	// cleanupLogBytes is the size of the log entries that clean up one row. It limits transactions under a small quota.
	cleanupLogBytes = 48
)

// ReclaimRemoved deletes the records of removed providers. If the store has enough garbage, it then runs a reclaim pass.
func ReclaimRemoved(ctx context.Context, s *state.State) error {
	if err := sweepRemoved(ctx, s); err != nil {
		return err
	}
	return s.SerializeReclaim(func(g *state.Garbage) error {
		if estimateUsage(s, g).isReclaimDue() {
			return reclaimPass(ctx, s, g)
		}
		return compactDeleted(ctx, s, g)
	})
}

// Reclaim runs one pass, which drops the postings of all records removed before the call.
func Reclaim(ctx context.Context, s *state.State) error {
	return s.SerializeReclaim(func(g *state.Garbage) error { return reclaimPass(ctx, s, g) })
}

// pass is the state of one reclaim pass.
type pass struct {
	s       *state.State
	garbage *state.Garbage

	droppedPostings uint64
	cleanedRecords  uint64
}

func reclaimPass(ctx context.Context, s *state.State, g *state.Garbage) error {
	start := time.Now()
	p := &pass{s: s, garbage: g}
	listed := g.Listed.Load()
	g.HasDropped.Store(false)
	if err := p.deleteRemoved(ctx); err != nil {
		return err
	}
	g.Listed.Add(-listed)
	g.LastPass = time.Now()
	s.Metrics.Reclaimed.Add(float64(p.droppedPostings))
	if err := compactDeleted(ctx, s, g); err != nil {
		return err
	}
	if p.cleanedRecords > 0 {
		s.Config.Logger.Info("reclaimed the space of removed records",
			"records", p.cleanedRecords, "mhs", p.droppedPostings, "elapsed", time.Since(start))
	}
	return nil
}

// deleteRemoved runs the first two steps of a pass.
func (p *pass) deleteRemoved(ctx context.Context) (err error) {
	s := p.s
	snap := s.Rows.NewSnapshot()
	defer func() { err = errors.Join(err, snap.Close()) }()
	// Sync first. The index drops the postings of a removed ID only when the removal is durable, and the pass must drop
	// all IDs that the snapshot lists as removed.
	if err := s.Syncer.Sync(); err != nil {
		return err
	}
	err = s.Dead.Drain(func() (err error) {
		if err := errors.Join(s.Index.Flush(ctx), s.Disk.Err()); err != nil {
			return err
		}
		p.droppedPostings, err = s.Index.Reclaim(ctx, 0)
		return errors.Join(s.Disk.Err(), err)
	})
	if err != nil {
		return err
	}
	return p.cleanUpRows(ctx, snap)
}

// deadRow is a row under PrefixDead.
type deadRow struct{ id, postings uint64 }

// cleanUpRows deletes the rows that a snapshot has under PrefixDead. Their postings must have been dropped.
func (p *pass) cleanUpRows(ctx context.Context, snap *engine.Snapshot) error {
	maxRows := min(cleanupBatchRows, p.s.Quota.StepBytes()/cleanupLogBytes)
	var batch []deadRow
	err := engine.Scan(snap, rows.KeyEnd([]byte(rows.KeyUncompacted)), []byte{rows.PrefixDead + 1}, func(k, v []byte) error {
		id, keyErr := rows.ParseIDKey(rows.PrefixDead, k)
		postings, err := rows.DecodeCount(v)
		if err := errors.Join(keyErr, err); err != nil {
			return fmt.Errorf("clean up row %q: %w", k, err)
		}
		batch = append(batch, deadRow{id, postings})
		if len(batch) >= maxRows {
			err = errors.Join(p.deleteRows(batch), ctx.Err())
			batch = batch[:0]
		}
		return err
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return p.deleteRows(batch)
}

// deleteRows deletes rows under PrefixDead in one transaction.
func (p *pass) deleteRows(batch []deadRow) error {
	_, err := p.s.Update(func(t *state.Tx) error {
		for _, row := range batch {
			t.Totals.Dead -= min(row.postings, t.Totals.Dead)
			if err := t.Delete(rows.IDKey(rows.PrefixDead, row.id)); err != nil {
				return err
			}
		}
		return setUncompacted(t, p.garbage, true)
	})
	p.cleanedRecords += uint64(len(batch))
	return err
}

func setUncompacted(t *state.Tx, g *state.Garbage, uncompacted bool) error {
	t.After(func() { g.Uncompacted = uncompacted })
	return t.SetOrDelete([]byte(rows.KeyUncompacted), uncompacted, []byte{0})
}

// compactDeleted runs the last step of a pass, if that is outstanding and the disk has room for it.
func compactDeleted(ctx context.Context, s *state.State, g *state.Garbage) error {
	if !g.Uncompacted || !s.HasRoomToCompact() {
		return nil
	}
	if err := errors.Join(s.Syncer.Sync(), s.EmptyLog(ctx)); err != nil {
		return err
	}
	if err := s.CompactRows(ctx, []byte{0}, []byte{0xff}); err != nil {
		return err
	}
	_, err := s.Update(func(t *state.Tx) error { return setUncompacted(t, g, false) })
	return err
}

// Compact frees as much disk space as possible. It deletes the remains of removed providers and records, and
// compacts each database into a single level, so that a lookup reads from only one place.
//
// Compact rewrites the whole index, which takes minutes per hundred million postings. It needs as much free
// space as the largest part that it rewrites at one time. It can be canceled through ctx at any time, and the
// work done until then is kept.
func (c *Store) Compact(ctx context.Context) error {
	start := time.Now()
	err := c.s.UntilFailure(ctx, "compact store", func(ctx context.Context) error { return compact(ctx, c.s) })
	if err == nil {
		c.s.Config.Logger.Info("compacted store", "bytes", c.s.DiskUsage(), "elapsed", time.Since(start))
	}
	return err
}

func compact(ctx context.Context, s *state.State) error {
	if err := sweepRemoved(ctx, s); err != nil {
		return err
	}
	if err := Reclaim(ctx, s); err != nil {
		return err
	}
	if err := s.TruncateLog(ctx, true); err != nil {
		return err
	}
	if err := s.Index.Compact(ctx); err != nil {
		return err
	}
	return errors.Join(s.Rows.Compact(ctx, []byte{0}, []byte{0xff}, true), s.Quota.Refresh(ctx))
}

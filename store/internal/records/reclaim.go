package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A reclaim pass frees the space of removed records. It starts automatically when a fifth of the store is garbage (garbage.go), even if
// the store is frozen, and on demand through Compact. It has three steps:
//
//  1. It goes through the index and drops every posting with a dead (removed) record ID, so it does not need to know which
//     multihashes a record had. It rewrites the index in parts, and needs free space for only one part, about 300 MB.
//  2. It deletes the rows under PrefixDead, and the tombstones that are no longer needed.
//  3. It compacts the rows, except for the ledger, because deleted rows keep their space until then.
//
// After a crash, the first two steps start over when they are due again, and the third is always completed.
//
//	removal ─► row under PrefixDead ─► sync ─► ID is dead for lookups and compactions
//	                                              │ reclaim pass
//	                                              ▼
//	                                           row deleted, ID dropped from the dead set
//
// If a removal is applied above its publisher's progress mark, the record remains as a tombstone so that older ads
// cannot restore the record. Tombstones are also listed under PrefixDead, and are deleted by the first pass after
// state.Tx.Passed has reached the removal.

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
	kept    map[peer.ID]state.KeptTombstones

	droppedPostings uint64
	cleanedRecords  uint64
}

func reclaimPass(ctx context.Context, s *state.State, g *state.Garbage) error {
	start := time.Now()
	p := &pass{s: s, garbage: g, kept: make(map[peer.ID]state.KeptTombstones)}
	if err := p.migrateTombstones(ctx); err != nil {
		return err
	}
	listed := g.Listed.Load()
	if err := p.deleteRemoved(ctx); err != nil {
		return err
	}
	g.Listed.Add(-listed)
	g.Kept = p.kept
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

// cleanUpRows cleans up the rows that a snapshot has under PrefixDead. Their postings must have been dropped.
func (p *pass) cleanUpRows(ctx context.Context, snap *engine.Snapshot) (err error) {
	records, err := engine.NewCursor(snap, rows.PrefixRecord)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, records.Close()) }()
	batch := p.newBatch(p.cleanUpDeadID)
	err = engine.Scan(snap, rows.KeyEnd([]byte(rows.KeyUncompacted)), []byte{rows.PrefixDead + 1}, func(k, v []byte) error {
		// During a first sync, most tombstones must stay. Recognizing them here keeps the pass from delaying other transactions.
		unchanged, err := p.keepIfUnchanged(records, k, v)
		if err != nil || unchanged {
			return errors.Join(err, ctx.Err())
		}
		return batch.add(ctx, k, v)
	})
	if err != nil {
		return err
	}
	return batch.flush(ctx)
}

// keepIfUnchanged reports whether the row k, v under PrefixDead needs no transaction, because it lists no postings and its tombstone is
// still needed. In that case it counts the tombstone as kept.
func (p *pass) keepIfUnchanged(records *engine.Cursor, k, v []byte) (bool, error) {
	id, postings, err := decodeDeadRow(k, v)
	if err != nil || postings > 0 {
		return false, err
	}
	row, err := records.Get(rows.IDKey(rows.PrefixRecord, id), false)
	if err != nil || row == nil || rows.IsForward(row) {
		return false, err
	}
	rec, err := rows.DecodeRecord(id, row)
	if err != nil || !rec.OnlyRemembers() {
		return false, err
	}
	p.s.View(func(v state.View) { rec.Prune(v.Passed) })
	p.keep(rec.SeenList)
	return len(rec.SeenList) > 0, nil
}

// keep counts a tombstone that stays because of the given history. It does nothing if the history is empty.
func (p *pass) keep(needed rows.SeenList) {
	if len(needed) == 0 {
		return
	}
	seen := needed[0]
	kept := p.kept[seen.Publisher]
	p.kept[seen.Publisher] = state.KeptTombstones{Count: kept.Count + 1, Highest: max(kept.Highest, seen.Last)}
}

func decodeDeadRow(k, v []byte) (id, postings uint64, err error) {
	id, err = rows.ParseIDKey(rows.PrefixDead, k)
	postings, countErr := rows.DecodeCount(v)
	return id, postings, errors.Join(err, countErr)
}

// cleanUpDeadID finishes the removal of a record whose postings have all been dropped. k and v are the key and value of
// the row under PrefixDead that lists the record's ID for cleanup. That row is normally deleted.
//
// A removed record can remain as a tombstone, which cleanUpDeadID also deletes. If the tombstone cannot be deleted yet,
// the row is kept with a posting count of zero, so that a later pass tries again.
func (p *pass) cleanUpDeadID(t *state.Tx, k, v []byte) error {
	id, postings, err := decodeDeadRow(k, v)
	if err != nil {
		return err
	}
	t.Totals.Dead -= min(postings, t.Totals.Dead)
	needed, err := deleteObsoleteTombstone(t, id)
	p.keep(needed)
	p.cleanedRecords++
	return errors.Join(err, t.SetOrDelete(k, len(needed) > 0, []byte{0}))
}

// migrateTombstones migrates all rows under the obsolete PrefixTombstone.
func (p *pass) migrateTombstones(ctx context.Context) error {
	batch := p.newBatch(migrateTombstone)
	err := engine.ScanPrefix(p.s.Rows, []byte{rows.PrefixTombstone}, func(k, v []byte) error { return batch.add(ctx, k, v) })
	if err != nil {
		return err
	}
	return batch.flush(ctx)
}

// cleanupBatch collects rows, and passes them to a function in transactions of limited size.
type cleanupBatch struct {
	pass    *pass
	cleanUp func(t *state.Tx, k, v []byte) error
	maxRows int
	rows    [][2][]byte
}

func (p *pass) newBatch(cleanUp func(t *state.Tx, k, v []byte) error) *cleanupBatch {
	return &cleanupBatch{pass: p, cleanUp: cleanUp, maxRows: min(cleanupBatchRows, p.s.Quota.StepBytes()/cleanupLogBytes)}
}

func (b *cleanupBatch) add(ctx context.Context, k, v []byte) error {
	b.rows = append(b.rows, [2][]byte{bytes.Clone(k), bytes.Clone(v)})
	if len(b.rows) < b.maxRows {
		return nil
	}
	return b.flush(ctx)
}

// flush cleans up the collected rows in one transaction.
func (b *cleanupBatch) flush(ctx context.Context) error {
	if len(b.rows) == 0 {
		return nil
	}
	_, err := b.pass.s.Update(func(t *state.Tx) error {
		for _, row := range b.rows {
			if err := b.cleanUp(t, row[0], row[1]); err != nil {
				return fmt.Errorf("clean up row %q: %w", row[0], err)
			}
		}
		return setUncompacted(t, b.pass.garbage, true)
	})
	b.rows = nil
	return errors.Join(err, ctx.Err())
}

func setUncompacted(t *state.Tx, g *state.Garbage, uncompacted bool) error {
	t.After(func() { g.Uncompacted = uncompacted })
	return t.SetOrDelete([]byte(rows.KeyUncompacted), uncompacted, []byte{0})
}

// compactDeleted runs the last step of a pass, if that is outstanding and the disk has room for it. It leaves out the ledger, whose
// size does not depend on the live content.
func compactDeleted(ctx context.Context, s *state.State, g *state.Garbage) error {
	if !g.Uncompacted || !s.HasRoomToCompact() {
		return nil
	}
	if err := errors.Join(s.Syncer.Sync(), s.EmptyLog(ctx)); err != nil {
		return err
	}
	if err := s.CompactRows(ctx, []byte{0}, []byte{rows.PrefixLedger}); err != nil {
		return err
	}
	if err := s.CompactRows(ctx, []byte{rows.PrefixLedger + 1}, []byte{0xff}); err != nil {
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

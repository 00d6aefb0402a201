package records

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A reclaim pass frees the space of removed records. It goes through the index and drops every posting with a dead
// (removed) record ID, so the pass does not need to know which multihashes a record had. A pass starts automatically
// when a fifth of all postings are garbage, even if the store is frozen, and on demand through Compact. The pass
// rewrites the index in parts, and needs free space for only one part, about 300 MB. After a crash, the pass starts
// over.
//
//	removal ─► row under PrefixDead ─► sync ─► ID is dead for lookups and compactions
//	                                              │ reclaim pass
//	                                              ▼
//	                                           row deleted, ID dropped from the dead set
//
// If a removal is applied above its publisher's progress mark, the record remains as a tombstone so that older ads
// cannot restore the record. Tombstones are also listed under PrefixDead, and are deleted by the first pass after the
// mark has moved past the removal.

const (
	// reclaimShare is the fraction of all postings that must belong to removed records before their space is reclaimed.
	// It trades space for write amplification: garbage is limited to this fraction, and the index is rewritten
	// 1/reclaimShare times for each complete turnover of its content.
	reclaimShare = 0.2
	// minReclaim is the minimum number of removed postings that justifies a reclaim pass. That many postings occupy
	// about 2.5 MB. Under a small quota, a twentieth of the quota is enough.
	minReclaim = 1 << 18
	// cleanupBatchRows is the maximum number of rows that one transaction cleans up.
	cleanupBatchRows = 4096
)

// ReclaimRemoved deletes the records of removed providers. If enough postings belong to removed records, it then runs a
// reclaim pass to free their space.
func ReclaimRemoved(ctx context.Context, s *state.State) error {
	if err := sweepRemoved(ctx, s); err != nil {
		return err
	}
	t := s.CurrentCounts()
	least := min(cmp.Or(s.Config.MinReclaim, minReclaim), uint64(s.Quota.StepBytes()))
	if t.Garbage < least || float64(t.Garbage) < reclaimShare*float64(t.Garbage+t.Postings) {
		return nil
	}
	return Reclaim(ctx, s)
}

// Reclaim runs one pass, which drops the postings of all records removed before the call.
func Reclaim(ctx context.Context, s *state.State) error {
	return s.SerializeReclaim(func() error { return reclaimPass(ctx, s) })
}

func reclaimPass(ctx context.Context, s *state.State) (err error) {
	start := time.Now()
	if err := changeEach(ctx, s, s.Rows, rows.PrefixTombstone, migrateTombstone); err != nil {
		return err
	}
	snap := s.Rows.NewSnapshot()
	defer func() { err = errors.Join(err, snap.Close()) }()
	// Sync first. The index drops the postings of a removed ID only when the removal is durable, and the pass must drop
	// all IDs that the snapshot lists as removed.
	if err := s.Syncer.Sync(); err != nil {
		return err
	}
	if some, err := engine.HasPrefix(snap, []byte{rows.PrefixDead}); !some || err != nil {
		return err
	}
	if err := errors.Join(s.Index.Flush(ctx), s.Disk.Err()); err != nil {
		return err
	}
	dropped, err := s.Index.Reclaim(ctx, 0)
	if err = errors.Join(s.Disk.Err(), err); err != nil {
		return err
	}
	if err := changeEach(ctx, s, snap, rows.PrefixDead, cleanUpDeadID); err != nil {
		return err
	}
	s.Metrics.Reclaimed.Add(float64(dropped))
	s.Config.Logger.Info("reclaimed the space of removed records", "mhs", dropped, "elapsed", time.Since(start))
	return nil
}

// changeEach calls fn for each row under a prefix in the reader r. The calls run in transactions of up to
// cleanupBatchRows rows each.
func changeEach(ctx context.Context, s *state.State, r engine.Reader, prefix byte, fn func(t *state.Tx, k, v []byte) error) error {
	var list [][2][]byte
	change := func() error {
		_, err := s.Update(func(t *state.Tx) error {
			for _, row := range list {
				if err := fn(t, row[0], row[1]); err != nil {
					return fmt.Errorf("clean up row %q: %w", row[0], err)
				}
			}
			return nil
		})
		list = nil
		return errors.Join(err, ctx.Err())
	}
	err := engine.ScanPrefix(r, []byte{prefix}, func(k, v []byte) error {
		list = append(list, [2][]byte{bytes.Clone(k), bytes.Clone(v)})
		if len(list) < cleanupBatchRows {
			return nil
		}
		return change()
	})
	if err != nil || len(list) == 0 {
		return err
	}
	return change()
}

// cleanUpDeadID finishes the removal of a record whose postings have all been dropped. k and v are the key and value of
// the row under PrefixDead that lists the record's ID for cleanup. That row is normally deleted.
//
// A removed record can remain as a tombstone, which cleanUpDeadID also deletes. If the tombstone cannot be deleted yet,
// the row is kept with a posting count of zero, so that a later pass tries again.
func cleanUpDeadID(t *state.Tx, k, v []byte) error {
	id, err := rows.ParseIDKey(rows.PrefixDead, k)
	postings, countErr := rows.DecodeCount(v)
	if err = errors.Join(err, countErr); err != nil {
		return err
	}
	t.Totals.Dead -= min(postings, t.Totals.Dead)
	t.After(func() { t.State.Dead.Forget([]uint64{id}) })
	remembers, err := deleteObsoleteTombstone(t, id)
	return errors.Join(err, t.SetOrDelete(k, remembers, []byte{0}))
}

// migrateTombstone migrates a row under the obsolete PrefixTombstone. It deletes the row and, if the record is
// still a tombstone, lists the record under PrefixDead instead.
func migrateTombstone(t *state.Tx, k, _ []byte) error {
	provider, ctx, err := rows.ParseTombstoneKey(k)
	if err != nil {
		return err
	}
	id, rec, err := Record(t, provider, ctx)
	if err == nil && id != 0 && rec.OnlyRemembers() {
		err = scheduleTombstoneCleanup(t, id)
	}
	return errors.Join(err, t.Delete(k))
}

// scheduleTombstoneCleanup lists a tombstone record under PrefixDead, so that a later reclaim pass deletes it.
func scheduleTombstoneCleanup(t *state.Tx, id uint64) error {
	key := rows.IDKey(rows.PrefixDead, id)
	known, err := t.Has(key)
	if err != nil || known {
		return err
	}
	return t.Set(key, []byte{0})
}

// deleteObsoleteTombstone deletes a record if it is a tombstone that is no longer needed. A tombstone keeps older ads
// from restoring a removed record, so it is needed until each publisher's checkpoint (progress mark) has reached the
// removal. stillNeeded is true if the tombstone had to be kept.
func deleteObsoleteTombstone(t *state.Tx, id uint64) (stillNeeded bool, err error) {
	rec, ok, err := recordOf(t, id)
	if err != nil || !ok || !rec.OnlyRemembers() {
		return false, err
	}
	rec.Prune(t.Passed)
	if len(rec.SeenList) > 0 {
		return true, nil
	}
	provider, err := t.State.Peers.Name(t.Batch, rec.Provider)
	if err != nil {
		return false, err
	}
	x, ok, err := extendedRow(t.Batch, provider, rec.ContextID)
	x.Prune(t.Passed)
	if ok && !x.Held() && len(x.SeenList) == 0 {
		err = t.Delete(rows.ContextKey(rows.PrefixExtended, provider, rec.ContextID))
	}
	return false, errors.Join(err, dropRecord(t, id, rec))
}

// Compact implements store.Store.Compact.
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

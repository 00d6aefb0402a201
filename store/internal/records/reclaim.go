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

// A pass over the postings gives back the space of removed records. The pass drops the
// postings that carry their IDs, and need not know which multihashes these were. A pass
// begins by itself when a fifth of the postings is garbage, also while the store is
// frozen, and on demand (Compact). A pass works through the index a part at a time, and
// needs room for one part only, about 300 MB. After a crash the pass begins again.
//
// A record that was removed ahead of its publisher's mark stays, without metadata, and remembers the
// removal for older ads. It has a row among the removed ones too, so the first pass after the mark has
// come by deletes it.
//
//	removal ─► 'y' row, counted ─► durable ─► dead for lookups, compactions
//	                                             │ pass over all postings
//	                                             ▼
//	                                          row and ID forgotten

const (
	// reclaimShare of dead postings starts a pass: at most so much space is
	// garbage, for the price of writing an index 1/reclaimShare times for
	// each time its content is exchanged.
	reclaimShare = 0.2
	// minReclaim postings are about 10 MB: less is not worth a pass.
	minReclaim = 1 << 20
	// tidyRows is how many rows one change tidies up.
	tidyRows = 4096
)

// ReclaimRemoved sweeps the rows of removed providers, and reclaims if enough postings are dead.
func ReclaimRemoved(ctx context.Context, s *state.State) error {
	if err := sweepRemoved(ctx, s); err != nil {
		return err
	}
	t := s.ShownCounts()
	if t.Garbage < cmp.Or(s.Config.MinReclaim, minReclaim) || float64(t.Garbage) < reclaimShare*float64(t.Garbage+t.Postings) {
		return nil
	}
	return reclaim(ctx, s)
}

// reclaim drops the postings of the records that are removed now.
func reclaim(ctx context.Context, s *state.State) (err error) {
	s.Reclaiming.Lock()
	defer s.Reclaiming.Unlock()
	start := time.Now()
	if err := changeEach(ctx, s, s.Rows, rows.PrefixTombstone, adoptRemoval); err != nil {
		return err
	}
	snap := s.Rows.NewSnapshot()
	defer func() { err = errors.Join(err, snap.Close()) }()
	// Records that the snapshot shows as removed are dead only once that is durable.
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
	if err := changeEach(ctx, s, snap, rows.PrefixDead, forgetDead); err != nil {
		return err
	}
	s.Metrics.Reclaimed.Add(float64(dropped))
	s.Config.Logger.Info("reclaimed the space of removed records", "mhs", dropped, "elapsed", time.Since(start))
	return nil
}

// changeEach calls fn for each row that r has under a prefix, for some of them in one change.
func changeEach(ctx context.Context, s *state.State, r engine.Reader, prefix byte, fn func(t *state.Tx, k, v []byte) error) error {
	var list [][2][]byte
	change := func() error {
		_, err := s.Update(func(t *state.Tx) error {
			for _, row := range list {
				if err := fn(t, row[0], row[1]); err != nil {
					return fmt.Errorf("tidy up row %q: %w", row[0], err)
				}
			}
			return nil
		})
		list = nil
		return errors.Join(err, ctx.Err())
	}
	err := engine.ScanPrefix(r, []byte{prefix}, func(k, v []byte) error {
		if list = append(list, [2][]byte{bytes.Clone(k), bytes.Clone(v)}); len(list) < tidyRows {
			return nil
		}
		return change()
	})
	if err != nil || len(list) == 0 {
		return err
	}
	return change()
}

// forgetDead forgets a removed ID: no posting carries it any more.
func forgetDead(t *state.Tx, k, v []byte) error {
	id, err := rows.ParseIDKey(rows.PrefixDead, k)
	postings, countErr := rows.DecodeCount(v)
	if err = errors.Join(err, countErr); err != nil {
		return err
	}
	t.Totals.Dead -= min(postings, t.Totals.Dead)
	t.After(func() { t.State.Dead.Forget([]uint64{id}) })
	remembers, err := forgetRemoval(t, id)
	return errors.Join(err, t.SetOrDelete(k, remembers, []byte{0}))
}

// adoptRemoval replaces a row of an earlier release. The row led from a position to a record, so that the
// store remembered the removal at that position.
func adoptRemoval(t *state.Tx, k, _ []byte) error {
	provider, ctx, err := rows.ParseTombstoneKey(k)
	if err != nil {
		return err
	}
	id, rec, err := Record(t, provider, ctx)
	if err == nil && id != 0 && rec.OnlyRemembers() {
		err = noteRemoval(t, id)
	}
	return errors.Join(err, t.Delete(k))
}

// noteRemoval lists a record that only remembers its removal among the removed IDs, for the next pass.
func noteRemoval(t *state.Tx, id uint64) error {
	key := rows.IDKey(rows.PrefixDead, id)
	known, err := t.Has(key)
	if err != nil || known {
		return err
	}
	return t.Set(key, []byte{0})
}

// forgetRemoval deletes the record of a removed ID if it only remembers removals that the marks have
// passed. true: the record stays, as a mark has not passed its removal.
func forgetRemoval(t *state.Tx, id uint64) (remembers bool, err error) {
	rec, ok, err := recordOf(t, id)
	if err != nil || !ok || !rec.OnlyRemembers() {
		return false, err
	}
	if rec.Prune(t.Passed); len(rec.SeenList) > 0 {
		return true, nil
	}
	provider, err := t.State.Peers.Name(t.Batch, rec.Provider)
	if err != nil {
		return false, err
	}
	x, ok, err := extendedRow(t.Batch, provider, rec.ContextID)
	if x.Prune(t.Passed); ok && !x.Held() && len(x.SeenList) == 0 {
		err = t.Delete(rows.ContextKey(rows.PrefixExtended, provider, rec.ContextID))
	}
	return false, errors.Join(err, dropRecord(t, id, rec))
}

// Compact gives back all space that can be had: it removes what is left of removed
// providers and records, and rewrites both databases into one level, where a lookup
// reads one place. That takes minutes for each hundred million postings, writes the
// whole index once, and needs as much free space as the largest part it rewrites. ctx
// can stop it at any time; what it did stays.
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
	if err := reclaim(ctx, s); err != nil {
		return err
	}
	if err := s.TidyLog(ctx, true); err != nil {
		return err
	}
	if err := s.Index.Compact(ctx); err != nil {
		return err
	}
	return s.Rows.Compact(ctx, []byte{0}, []byte{0xff}, true)
}

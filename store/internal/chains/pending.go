package chains

import (
	"errors"
	"fmt"
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AddPending records ads that are known but not applied yet. It ignores ads that are already done or are at or below
// the progress mark, and is idempotent. An ad stops being pending when it is committed, or when SetMark moves the
// progress mark past the ad.
func (c *Store) AddPending(publisher peer.ID, ads []rows.AdRef) error {
	if err := rows.CheckRefs(ads); err != nil {
		return err
	}
	return c.s.Change("add pending ads of", publisher, func(t *state.Tx) error { return QueuePending(t, publisher, ads) })
}

// QueuePending is like AddPending, but runs within a transaction and does not validate its arguments.
func QueuePending(t *state.Tx, pub peer.ID, ads []rows.AdRef) error {
	for _, ad := range ads {
		if t.Progress(pub).Passed(ad.Pos) {
			continue
		}
		done, err := isAbove(t, pub, ad)
		if err != nil {
			return err
		}
		if done {
			continue
		}
		known, err := getAdRow(t, rows.PrefixPending, pub, ad.Pos)
		if err == nil && known.AdRef == ad {
			continue // already pending; keep its retry state
		}
		if err != nil {
			return err
		}
		if err := putPending(t, pub, ad, known.Ad.Defined()); err != nil {
			return err
		}
	}
	return nil
}

// Requeue moves an ad that is beyond the checkpoint to a higher position. The ad becomes pending, even if it had already been processed.
// The caller must update the ledger.
func Requeue(t *state.Tx, pub peer.ID, from rows.Position, to rows.AdRef) error {
	for _, prefix := range []byte{rows.PrefixPending, rows.PrefixAbove} {
		if _, err := deleteRow(t, prefix, pub, from); err != nil {
			return err
		}
	}
	if _, err := DropCursor(t, pub, from); err != nil {
		return err
	}
	return putPending(t, pub, to, false)
}

// putPending writes the rows of a pending ad. rowExists is true if there already is a pending row at the ad's position.
func putPending(t *state.Tx, pub peer.ID, ad rows.AdRef, rowExists bool) error {
	// An ad must not be both pending and queued for reprocessing, so remove it from the reprocessing queue.
	if err := DropAgainAt(t, pub, ad.Pos); err != nil {
		return err
	}
	if err := setRow(t, rows.PrefixPending, pub, ad.Pos, rowExists, &rows.PendingAd{AdRef: ad}); err != nil {
		return err
	}
	return LedgerIfUnknown(t, pub, ad, rows.Pending)
}

// AddAgain queues ads for reprocessing, regardless of their position and their existing outcome. It ignores ads that
// are pending, and is idempotent. A queued ad is dequeued when an ad with the same position is committed. Advancing the
// progress mark does not dequeue ads.
//
// If setPending is true, the outcome of each ad is reset to Pending. An outcome is kept if it is Applied, because the
// content is still present, or if it was recorded for another publisher.
func (c *Store) AddAgain(publisher peer.ID, ads []rows.AdRef, setPending bool) error {
	if err := rows.CheckRefs(ads); err != nil {
		return err
	}
	return c.s.Change(
		"schedule reprocessing for ads of", publisher, func(t *state.Tx) error { return addAgain(t, publisher, ads, setPending) })
}

func addAgain(t *state.Tx, pub peer.ID, ads []rows.AdRef, setPending bool) error {
	for _, ad := range ads {
		if ad.Pos <= t.Progress(pub).Epoch {
			continue
		}
		pending, err := hasRow(t, rows.PrefixPending, pub, ad.Pos)
		if err != nil {
			return err
		}
		if pending && t.Publisher(pub).FetchesRangeAt(ad.Pos) {
			// The store is fetching a range that includes this ad, but a pending ad cannot also be in the reprocessing queue. If the fill
			// continued, its span would include the ad, although the ad's content may be skipped. End the fill instead; the pool will
			// request the range again.
			return InterruptFetch(t, pub)
		}
		if pending {
			continue
		}
		known, err := getAdRow(t, rows.PrefixAgain, pub, ad.Pos)
		if err == nil && known.AdRef != ad {
			err = setRow(t, rows.PrefixAgain, pub, ad.Pos, known.Ad.Defined(), &rows.PendingAd{AdRef: ad})
		}
		if err == nil && setPending {
			err = ledgerPending(t, pub, ad)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Backlog returns up to limit pending ads of a publisher, in ascending order. It returns only ads that are above the
// progress mark and whose position is greater than afterPos.
func (c *Store) Backlog(publisher peer.ID, after rows.Position, limit int) ([]rows.PendingAd, error) {
	return c.backlog(rows.PrefixPending, publisher, after, limit)
}

// AgainBacklog returns up to limit ads that AddAgain has queued for a publisher, in ascending order. It returns only
// ads whose position is greater than afterPos.
func (c *Store) AgainBacklog(publisher peer.ID, after rows.Position, limit int) ([]rows.PendingAd, error) {
	return c.backlog(rows.PrefixAgain, publisher, after, limit)
}

func (c *Store) backlog(prefix byte, publisher peer.ID, after rows.Position, limit int) (ads []rows.PendingAd, err error) {
	if w, ok := c.cachedProgress(publisher); ok && *w.Count(prefix) == 0 {
		return nil, nil
	}
	err = c.s.ReadSnapshot("list the unapplied ads of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher) // the in-memory copy may be older than the snapshot
		if prefix == rows.PrefixPending {
			after = max(after, w.Mark.Pos)
		}
		if err == nil {
			ads, err = listAds(r, prefix, publisher, after, clampLimit(limit, *w.Count(prefix)))
		}
		return err
	})
	return ads, err
}

// clampLimit lowers a limit to the number of rows that exist. A scan then stops at the last row, instead of iterating
// over the Pebble tombstones that follow that row.
func clampLimit(limit int, count uint64) int { return min(limit, int(min(count, math.MaxInt32))) }

// listAds returns up to limit of a publisher's ads under a prefix, in ascending order. It returns only ads whose
// position is greater than afterPos.
func listAds(r engine.Reader, prefix byte, pub peer.ID, afterPos rows.Position, limit int) (ads []rows.PendingAd, err error) {
	if limit <= 0 || afterPos >= rows.MaxPosition {
		return nil, nil
	}
	return collectRows(engine.Scan, r, rows.PeerPosKey(prefix, pub, afterPos+1), rows.KeyEnd(rows.PeerKey(prefix, pub)),
		limit, rows.DecodeAd)
}

// collectRows decodes and returns the rows in [start, end). It returns at most limit rows, or all if limit is 0. scanFn
// determines the order, and must be engine.Scan or engine.ScanBack.
func collectRows[T any](scanFn func(r engine.Reader, start, end []byte, fn func(k, v []byte) error) error,
	r engine.Reader, start, end []byte, limit int, decode func(k, v []byte) (T, error)) (all []T, err error) {
	err = scanFn(r, start, end, func(k, v []byte) error {
		row, err := decode(k, v)
		all = append(all, row)
		if err == nil && len(all) == limit {
			err = engine.ErrStop
		}
		return err
	})
	return all, err
}

// ListRefs is like listAds, but omits the retry state of the ads.
func ListRefs(r engine.Reader, prefix byte, pub peer.ID, after rows.Position, limit int) ([]rows.AdRef, error) {
	if limit <= 0 || after >= rows.MaxPosition {
		return nil, nil
	}
	return collectRows(engine.Scan, r, rows.PeerPosKey(prefix, pub, after+1), rows.KeyEnd(rows.PeerKey(prefix, pub)), limit, decodeRef)
}

func decodeRef(k, v []byte) (rows.AdRef, error) {
	ad, err := rows.DecodeAd(k, v)
	return ad.AdRef, err
}

// SetTrouble stores the retry state of an ad that is pending or queued for reprocessing. The zero Trouble
// clears it. SetTrouble does nothing for any other ad.
func (c *Store) SetTrouble(publisher peer.ID, ad rows.AdRef, trouble rows.Trouble) error {
	if err := rows.CheckRef(ad); err != nil {
		return err
	}
	return c.s.Change("record failure of an ad of", publisher, func(t *state.Tx) error {
		for _, prefix := range []byte{rows.PrefixPending, rows.PrefixAgain} {
			row, err := getAdRow(t, prefix, publisher, ad.Pos)
			if err != nil {
				return err
			}
			if !row.Ad.Defined() || !row.Ad.Equals(ad.Ad) {
				continue
			}
			row.Trouble = trouble
			if err := setRow(t, prefix, publisher, ad.Pos, true, &row); err != nil {
				return err
			}
			if prefix == rows.PrefixPending {
				recheckMove(t, publisher)
			}
		}
		return nil
	})
}

// DropAgainAt removes the ad at pos from the reprocessing queue, and updates the publisher's reprocessing request.
func DropAgainAt(t *state.Tx, pub peer.ID, pos rows.Position) error {
	if was, err := deleteRow(t, rows.PrefixAgain, pub, pos); err != nil || !was {
		return err
	}
	return advanceRequests(t, pub)
}

// The helpers below access the rows that are keyed by publisher and position. They maintain the row counters in
// rows.Progress, and skip the database read when a counter is zero.

// hasRow reports whether a row with the given prefix exists for a publisher and position.
func hasRow(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) (bool, error) {
	if w := t.Publisher(pub); *w.Progress.Count(prefix) == 0 {
		return false, nil
	}
	return t.Has(rows.PeerPosKey(prefix, pub, pos))
}

// getAdRow returns the row at pos under PrefixAbove, PrefixPending or PrefixAgain. If there is none, the
// result's Ad is undefined.
func getAdRow(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) (ad rows.PendingAd, err error) {
	if w := t.Publisher(pub); *w.Progress.Count(prefix) == 0 {
		return ad, nil
	}
	k := rows.PeerPosKey(prefix, pub, pos)
	ad, _, err = engine.GetRow(t.Batch, k, func(v []byte) (rows.PendingAd, error) { return rows.DecodeAd(k, v) })
	return ad, err
}

// setRow writes a row for a publisher and position, and increments the counter of such rows. If rowExists is true, the
// counter is left unchanged.
func setRow(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position, rowExists bool, w rows.Row) error {
	if !rowExists {
		*t.ChangeProgress(pub).Count(prefix)++
	}
	return t.Set(rows.PeerPosKey(prefix, pub, pos), rows.Encode(w))
}

// deleteRow deletes a row, and reports whether it existed.
func deleteRow(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) (was bool, err error) {
	if was, err = hasRow(t, prefix, pub, pos); err != nil || !was {
		return false, err
	}
	return true, deleteExistingRow(t, prefix, pub, pos)
}

// deleteExistingRow deletes a row that is known to exist.
func deleteExistingRow(t *state.Tx, prefix byte, pub peer.ID, pos rows.Position) error {
	t.ChangeProgress(pub).Sub(prefix, 1)
	return t.Delete(rows.PeerPosKey(prefix, pub, pos))
}

// isAbove reports whether an ad is recorded as processed beyond the checkpoint.
func isAbove(t *state.Tx, pub peer.ID, ad rows.AdRef) (bool, error) {
	above, err := getAdRow(t, rows.PrefixAbove, pub, ad.Pos)
	return above.Ad.Defined() && above.Ad.Equals(ad.Ad), err
}

// CheckEpoch returns ErrInvalid if an ad's position was assigned before its publisher's progress was reset.
func CheckEpoch(t *state.Tx, ad records.Ad) error {
	if ad.Pos <= t.Progress(ad.Publisher).Epoch {
		return fmt.Errorf("publisher was released or reset concurrently: %w", rows.ErrInvalid)
	}
	return nil
}

// SetCursor stores the resume point of the ad at pos, and reports whether the ad already had one.
func SetCursor(t *state.Tx, pub peer.ID, pos rows.Position, row rows.Cursor) (known bool, err error) {
	key := rows.PeerPosKey(rows.PrefixCursor, pub, pos)
	if known, err = t.Has(key); !known {
		t.CursorAdded()
	}
	return known, errors.Join(err, t.Set(key, rows.Encode(&row)))
}

// DropCursor deletes the resume point of the ad at pos, and reports whether it existed.
func DropCursor(t *state.Tx, pub peer.ID, pos rows.Position) (known bool, err error) {
	if t.Cursors() == 0 { // fast path: only large ads store a resume point, so usually there is none
		return false, nil
	}
	key := rows.PeerPosKey(rows.PrefixCursor, pub, pos)
	if known, err = t.Has(key); err != nil || !known {
		return false, err
	}
	t.CursorDeleted()
	return true, t.Delete(key)
}

// DropCursors deletes the resume points of a publisher's ads, up to and including the given position.
func DropCursors(t *state.Tx, pub peer.ID, to rows.Position) error {
	end := rows.KeyEnd(rows.PeerPosKey(rows.PrefixCursor, pub, to))
	return engine.Scan(t.Batch, rows.PeerKey(rows.PrefixCursor, pub), end, func(k, _ []byte) error {
		t.CursorDeleted()
		return t.Delete(k)
	})
}

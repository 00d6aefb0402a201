package chains

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A publisher's checkpoint (Progress.Mark) is the newest ad that has been processed along with all older ads. Ads can finish in any
// order, so beyond the checkpoint there is one row for each processed ad, each pending ad and each unfinished chain walk. These rows are
// deleted when the checkpoint reaches their position.
//
//	 pos  1  2  3  4  5  6  7  8
//	      ✓  ✓  ✓  ·  ✓  ✓  ·  ✓      ✓ processed   · pending
//	            ▲     └──┴─────┴── rows under PrefixAbove: 5 6 8
//	        checkpoint             rows under PrefixPending: 4 7
//
// Invariants:
//
//  1. Every row under PrefixAbove, PrefixPending or PrefixScan has a higher position than the checkpoint.
//  2. The counters in rows.Progress equal the numbers of these rows.
//
// Completing one ad may allow the checkpoint to advance over millions of processed ads. Doing that in one transaction would block all
// other transactions. One transaction therefore advances the checkpoint by at most maxAdsPerMove rows, and a background task continues
// the move, also after a restart (mover.go). Every intermediate checkpoint is valid.

// maxAdsPerMove is the maximum number of processed ads over which one transaction advances a publisher's checkpoint. The transaction
// deletes one row for each of these ads.
const maxAdsPerMove = 4096

// isNext reports whether the checkpoint can advance to the given ad. The ad must directly follow the checkpoint, or start a new branch.
// As a side effect, isNext may move pending ads between the checkpoint and the ad to the reprocessing queue; see requeueOldBranch.
func isNext(t *state.Tx, pub peer.ID, ad rows.AdRef) (next bool, err error) {
	w := t.Progress(pub)
	switch {
	case ad.Pos <= w.Mark.Pos:
		return false, nil
	case ad.Prev.Defined() && ad.Prev.Equals(w.Mark.Ad):
		next = true
	default:
		next, err = startsBranch(t, pub, ad)
	}
	if err != nil || !next || w.Pending == 0 && w.Scans == 0 || ad.Pos == w.Mark.Pos+1 {
		return next, err
	}
	return requeueOldBranch(t, pub, ad)
}

// Done records that an ad of the publisher has been processed, and advances the checkpoint as far as possible. It reports whether the ad
// had already been processed.
func Done(t *state.Tx, pub peer.ID, ad rows.AdRef, now time.Time) (before bool, err error) {
	return recordDone(t, pub, rows.PendingAd{AdRef: ad}, now)
}

// RemovalDone is like Done for an ad that removes a context.
func RemovalDone(t *state.Tx, pub peer.ID, ad rows.AdRef, now time.Time) (before bool, err error) {
	return recordDone(t, pub, rows.DoneRemoval(ad), now)
}

// recordDone implements Done. If the checkpoint cannot advance to the ad yet, recordDone stores the row under PrefixAbove.
func recordDone(t *state.Tx, pub peer.ID, row rows.PendingAd, now time.Time) (before bool, err error) {
	ad := row.AdRef
	if ad.Pos <= t.Progress(pub).Mark.Pos {
		return true, nil
	}
	// Delete the ad's pending row first. If no other ad is pending, the steps below then need no range scans.
	pending, err := getAdRow(t, rows.PrefixPending, pub, ad.Pos)
	if err == nil && pending.Ad.Defined() && pending.Ad.Equals(ad.Ad) {
		err = deleteExistingRow(t, rows.PrefixPending, pub, ad.Pos)
	}
	if err != nil {
		return false, err
	}
	next, err := isNext(t, pub, ad)
	if err != nil {
		return false, err
	}
	if next {
		return false, errors.Join(advanceHeight(t, pub, ad), moveCheckpoint(t, pub, ad, now))
	}
	if before, err = hasRow(t, rows.PrefixAbove, pub, ad.Pos); err != nil {
		return false, err
	}
	return before, setRow(t, rows.PrefixAbove, pub, ad.Pos, before, new(row))
}

// moveCheckpoint sets the checkpoint to the given ad, and advances the checkpoint over the processed ads that follow. It then deletes the
// rows of ads and chain walks at or below the new checkpoint. If there are too many processed ads for one transaction, the background
// task continues the move.
func moveCheckpoint(t *state.Tx, pub peer.ID, ad rows.AdRef, now time.Time) error {
	w, moved := t.ChangeProgress(pub), 0
	from, crossedFork := w.Mark.Pos, ad.Prev != w.Mark.Ad
	w.Mark, w.MarkTime = ad, now
	err := dropRows(t, rows.PrefixAbove, pub, from, func(k, v []byte) (bool, error) {
		row, err := rows.DecodeAd(k, v)
		if err != nil || row.Pos <= w.Mark.Pos {
			return true, err
		}
		if next, err := isNext(t, pub, row.AdRef); err != nil || !next {
			return false, err
		}
		moved++
		if moved > cmp.Or(t.State.Config.MoveRows, maxAdsPerMove) {
			t.ScheduleMove(pub)
			return false, nil
		}
		err = advanceHeight(t, pub, row.AdRef)
		crossedFork = crossedFork || row.Prev != w.Mark.Ad
		w.Mark = row.AdRef
		return true, err
	})
	for _, prefix := range []byte{rows.PrefixPending, rows.PrefixScan} {
		err = errors.Join(err, dropRows(t, prefix, pub, from, func(k, _ []byte) (bool, error) {
			_, pos, err := rows.ParsePeerPosKey(prefix, k)
			return pos <= w.Mark.Pos, err
		}))
	}
	if err == nil && crossedFork && w.Again == 0 && t.Requests(pub).ChangesRanges() {
		// The checkpoint has moved to a new branch. A reprocessing request may have been waiting for that move, because its ads may be on
		// the abandoned branch (see unreachedRequests). Check whether it can end now.
		err = completeRequests(t, pub)
	}
	return errors.Join(err, SettleLoans(t, pub))
}

// maxPointDeletes is the maximum number of rows that are deleted individually. More rows are deleted with a range
// deletion.
const maxPointDeletes = 256

// dropRows deletes a publisher's rows under a prefix, in ascending order of position. It stops at the first row for
// which shouldDelete returns false.
//
// The scan starts above oldCheckpoint. Starting lower would iterate over the Pebble tombstones of rows that were deleted
// earlier, which is slow.
func dropRows(t *state.Tx, prefix byte, pub peer.ID, oldCheckpoint rows.Position, shouldDelete func(k, v []byte) (bool, error)) error {
	w, n := t.ChangeProgress(pub), uint64(0)
	if *w.Count(prefix) == 0 {
		return nil
	}
	start := rows.PeerPosKey(prefix, pub, oldCheckpoint+1)
	err := engine.Scan(t.Batch, start, rows.KeyEnd(rows.PeerKey(prefix, pub)), func(k, v []byte) error {
		is, err := shouldDelete(k, v)
		if err == nil && !is {
			err = engine.ErrStop
		}
		if err != nil {
			return err
		}
		n++
		if n > maxPointDeletes {
			return nil
		}
		return t.Delete(k)
	})
	if err == nil && n > *w.Count(prefix) {
		err = fmt.Errorf("%d rows from %q, counted %d: %w", n, start, *w.Count(prefix), rows.ErrCorrupt)
	}
	w.Sub(prefix, n)
	if err != nil || n <= maxPointDeletes {
		return err
	}
	return t.Batch.DeleteRange(start, rows.KeyEnd(rows.PeerPosKey(prefix, pub, w.Mark.Pos)), nil)
}

// SetMark sets a publisher's progress mark to the given ad. This declares that the ad and all older ads are done,
// whether or not they were applied. SetMark drops the pending ads and chain walks at or below the new mark, and then
// advances the mark over any completed ads that follow. Ads queued by AddAgain remain queued.
//
// SetMark can also move the mark backward. If mark.Ad is undefined, SetMark clears the mark.
func (c *Store) SetMark(publisher peer.ID, mark rows.AdRef) error {
	if err := CheckMark(publisher, mark); err != nil {
		return err
	}
	return c.s.Change("set mark of", publisher, func(t *state.Tx) error { return PlaceMark(t, publisher, mark) })
}

// CheckMark returns ErrInvalid if the arguments are not valid for SetMark.
func CheckMark(publisher peer.ID, mark rows.AdRef) error {
	if err := rows.CheckPeer("publisher", publisher); err != nil {
		return err
	}
	if !mark.Ad.Defined() {
		if mark != (rows.AdRef{}) {
			return fmt.Errorf("progress mark at position %d names no ad: %w", mark.Pos, rows.ErrInvalid)
		}
		return nil
	}
	return rows.CheckRef(mark)
}

// PlaceMark is like SetMark, but runs within a transaction and does not validate its arguments.
func PlaceMark(t *state.Tx, pub peer.ID, mark rows.AdRef) error {
	noteUnknownHeight(t, pub, mark)
	w := t.ChangeProgress(pub)
	if !mark.Ad.Defined() {
		w.Mark, w.MarkTime, w.Height = rows.AdRef{}, time.Time{}, 0
		return nil
	}
	if mark.Pos > w.Mark.Pos {
		w.Height++ // SetMark skips an unknown number of ads, so count only the ad that becomes the checkpoint
	}
	if err := moveCheckpoint(t, pub, mark, time.Now()); err != nil {
		return err
	}
	if err := LedgerIfUnknown(t, pub, mark, rows.MarkedDone); err != nil {
		return err
	}
	return DropCursors(t, pub, mark.Pos)
}

// JumpMark is like PlaceMark, but moves the checkpoint to a newer ad whose height and chain ID another store has supplied. The caller
// must record the ad's outcome.
func JumpMark(t *state.Tx, pub peer.ID, mark rows.AdRef, height uint64, place rows.Place) error {
	noteUnknownHeight(t, pub, mark)
	SetPlace(t, pub, mark.Pos, place)
	t.ChangeProgress(pub).Height = height
	return errors.Join(moveCheckpoint(t, pub, mark, time.Now()), DropCursors(t, pub, mark.Pos))
}

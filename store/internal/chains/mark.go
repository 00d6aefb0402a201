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

// The contiguous mark of a publisher is its newest ad with nothing undone at
// or below it. Above the mark, each ad that is done, each known ad that is not,
// and each walk that has not ended has a row. The store deletes a row when the
// mark passes it.
//
//	 pos  1  2  3  4  5  6  7  8
//	      ✓  ✓  ✓  ·  ✓  ✓  ·  ✓      ✓ done   · pending
//	            ▲     └──┴─────┴── above rows: 5 6 8
//	           mark      pending rows: 4 7
//
// Invariants: every above, pending and scan row has pos > mark.pos; above,
// pending and scans in the progress row are the numbers of those rows.
//
// All other changes wait while one moves the mark, and ten million ads may be done
// above one that was not. So one change moves the mark over at most moveRows rows, and
// a task moves the mark on (mover.go), also after a restart. On the way each mark is right.

// moveRows is how many rows one change moves a mark over.
const moveRows = 4096

// isNext decides whether ad is next after the mark: it follows the mark, or starts a branch.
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
	return leaveBehind(t, pub, ad)
}

// Done records that an ad of pub is done, and moves the mark as far as possible.
// Done returns whether the ad was done before.
func Done(t *state.Tx, pub peer.ID, ad rows.AdRef, now time.Time) (before bool, err error) {
	if ad.Pos <= t.Progress(pub).Mark.Pos {
		return true, nil
	}
	next, err := isNext(t, pub, ad)
	if err != nil {
		return false, err
	}
	if next {
		return false, errors.Join(markPasses(t, pub, ad), moveMark(t, pub, ad, now))
	}
	if before, err = has(t, rows.PrefixAbove, pub, ad.Pos); err != nil {
		return false, err
	}
	pending, err := waiting(t, rows.PrefixPending, pub, ad.Pos)
	if err == nil && pending.Ad.Defined() && pending.Ad.Equals(ad.Ad) {
		err = unset(t, rows.PrefixPending, pub, ad.Pos)
	}
	return before, errors.Join(err, set(t, rows.PrefixAbove, pub, ad.Pos, before, &rows.PendingAd{AdRef: ad}))
}

// moveMark sets the mark to ad, moves it on over the ads that follow and are done, and
// drops the rows that the mark has passed. The task finishes long moves.
func moveMark(t *state.Tx, pub peer.ID, ad rows.AdRef, now time.Time) error {
	w, moved := t.ChangeProgress(pub), 0
	from := w.Mark.Pos
	w.Mark, w.MarkTime = ad, now
	err := dropRows(t, rows.PrefixAbove, pub, from, func(k, v []byte) (bool, error) {
		row, err := rows.DecodeAd(k, v)
		if err != nil || row.Pos <= w.Mark.Pos {
			return true, err
		}
		if next, err := isNext(t, pub, row.AdRef); err != nil || !next {
			return false, err
		}
		if moved++; moved > cmp.Or(t.State.Config.MoveRows, moveRows) {
			t.After(func() { finishLater(t.State, pub) })
			return false, nil
		}
		err = markPasses(t, pub, row.AdRef)
		w.Mark = row.AdRef
		return true, err
	})
	for _, prefix := range []byte{rows.PrefixPending, rows.PrefixScan} {
		err = errors.Join(err, dropRows(t, prefix, pub, from, func(k, _ []byte) (bool, error) {
			_, pos, err := rows.ParsePeerPosKey(prefix, k)
			return pos <= w.Mark.Pos, err
		}))
	}
	return err
}

// fewRows are deleted one by one, more of them as a range.
const fewRows = 256

// dropRows deletes the rows of a publisher above a position, up to the first that passed says false
// of. It starts at the old mark, not at the first key: before that there are only deleted rows, which
// are slow to pass.
func dropRows(t *state.Tx, prefix byte, pub peer.ID, from rows.Position, passed func(k, v []byte) (bool, error)) error {
	w, n := t.ChangeProgress(pub), uint64(0)
	if *w.Count(prefix) == 0 {
		return nil
	}
	start := rows.PeerPosKey(prefix, pub, from+1)
	err := engine.Scan(t.Batch, start, rows.KeyEnd(rows.PeerKey(prefix, pub)), func(k, v []byte) error {
		is, err := passed(k, v)
		if err == nil && !is {
			err = engine.ErrStop
		}
		if err != nil {
			return err
		}
		if n++; n > fewRows {
			return nil
		}
		return t.Delete(k)
	})
	if err == nil && n > *w.Count(prefix) {
		err = fmt.Errorf("%d rows from %q, counted %d: %w", n, start, *w.Count(prefix), rows.ErrCorrupt)
	}
	if w.Sub(prefix, n); err != nil || n <= fewRows {
		return err
	}
	return t.Batch.DeleteRange(start, rows.KeyEnd(rows.PeerPosKey(prefix, pub, w.Mark.Pos)), nil)
}

// SetMark declares mark, and every older ad of the publisher, as done, whatever was
// applied. It drops pending ads and walks at or below the mark, and moves the mark on over
// ads above that follow and are done. What AddAgain has noted stays. An undefined mark.Ad
// takes the mark away. SetMark may also move the mark back.
func (c *Store) SetMark(publisher peer.ID, mark rows.AdRef) error {
	if err := CheckMark(publisher, mark); err != nil {
		return err
	}
	return c.s.Change("set mark of", publisher, func(t *state.Tx) error { return PlaceMark(t, publisher, mark) })
}

// CheckMark refuses a mark that SetMark cannot set.
func CheckMark(publisher peer.ID, mark rows.AdRef) error {
	if err := rows.CheckPeer("publisher", publisher); err != nil {
		return err
	}
	if !mark.Ad.Defined() {
		if mark != (rows.AdRef{}) {
			return fmt.Errorf("mark at %d without ad: %w", mark.Pos, rows.ErrInvalid)
		}
		return nil
	}
	return rows.CheckRef(mark)
}

// PlaceMark sets the mark to an ad, and drops what the mark has passed.
func PlaceMark(t *state.Tx, pub peer.ID, mark rows.AdRef) error {
	markJumps(t, pub, mark)
	w := t.ChangeProgress(pub)
	if !mark.Ad.Defined() {
		w.Mark, w.MarkTime, w.Height = rows.AdRef{}, time.Time{}, 0
		return nil
	}
	if mark.Pos > w.Mark.Pos {
		w.Height++ // ads in between are not counted, as their number is not known
	}
	if err := moveMark(t, pub, mark, time.Now()); err != nil {
		return err
	}
	if err := ledgerIfUnknown(t, pub, mark, rows.MarkedDone); err != nil {
		return err
	}
	return DropCursors(t, pub, mark.Pos)
}

package factlog

// A drop has three steps (rule 6). The store withdraws its promise, the caller then asks the other members for their reports, and the
// store deletes what enough of them promise. The caller must not renew or withdraw the promise between the last two.

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// ErrPromised means that a store was asked to delete something that it still promises to keep.
var ErrPromised = errors.New("the store has not withdrawn its promise")

// Withdraw ends the promise to keep the items of some segments. Lookups still find them. The change is durable when it returns nil.
func (c *Store) Withdraw(publisher peer.ID, segments []segment.ID) error {
	return c.changeSegments("withdraw segments of", publisher, segments, func(t *Tx, number uint32) error {
		t.changeSegment(number).IsLeaving = true
		if number == t.open {
			t.Seal()
		}
		return nil
	})
}

// Promise undoes Withdraw.
func (c *Store) Promise(publisher peer.ID, segments []segment.ID) error {
	return c.changeSegments("promise segments of", publisher, segments, func(t *Tx, number uint32) error {
		t.changeSegment(number).IsLeaving = false
		return nil
	})
}

// Drop deletes the items of segments that the store has withdrawn, or returns ErrPromised. An owner keeps their entries. Reports omit the
// items immediately, but lookups find them until the upkeep has deleted them.
func (c *Store) Drop(publisher peer.ID, segments []segment.ID) error {
	return c.changeSegments("drop segments of", publisher, segments, func(t *Tx, number uint32) error {
		s := t.changeSegment(number)
		if !s.IsLeaving {
			return ErrPromised
		}
		s.Have, s.IsLeaving = 0, false
		s.Drops++
		t.dropUnpromised(number)
		return nil
	})
}

// changeSegments calls change for each of the given segments that the store knows, in one durable transaction.
func (c *Store) changeSegments(operation string, publisher peer.ID, segments []segment.ID, change func(*Tx, uint32) error) error {
	return c.updateNow(operation, publisher, func(t *Tx) error {
		for _, id := range segments {
			if number := t.knownNumber(id); number != 0 && !t.isVoid(id) {
				t.Fail(change(t, number))
			}
		}
		return nil
	})
}

// WithdrawLog ends an owner's promise to keep the log, and to write it. Own undoes it. The change is durable when it returns nil.
func (c *Store) WithdrawLog(publisher peer.ID) error {
	return c.updateNow("withdraw the log of", publisher, func(t *Tx) error {
		t.Head.IsLeaving = t.exists() && !t.Head.IsHolder
		t.Seal()
		return nil
	})
}

// DropLog makes an owner that has withdrawn its log a holder, or returns ErrPromised. Its items stay.
func (c *Store) DropLog(publisher peer.ID) error {
	return c.updateNow("drop the log of", publisher, func(t *Tx) error {
		switch {
		case !t.Head.IsLeaving:
			return ErrPromised
		case t.IsBehind():
			return ErrBusy
		}
		t.becomeHolder()
		return nil
	})
}

// dropUnpromised ends the copy of a segment, and makes the upkeep delete everything above its number Have.
func (t *Tx) dropUnpromised(number uint32) {
	s := t.changeSegment(number)
	if !s.IsDropping || s.Have < s.Dropped {
		s.Dropped = s.Have
	}
	s.Incoming, s.IsDropping = rows.Incoming{}, true
}

// continueDrop takes one step of the work that dropUnpromised has left.
func (t *Tx) continueDrop(number uint32) {
	t.Rows.NoteDrop()
	if !t.discardReservations(number) {
		return
	}
	s := t.changeSegment(number)
	entries := t.entriesAfter(rows.LogName{Segment: number, N: s.Dropped}, number+1, t.StepSize())
	for _, e := range entries {
		if e.IsCopied {
			t.removeItem(e)
		} else if e.Record != 0 {
			t.dropPostings(e)
		}
		s.Dropped = e.local.N
	}
	if len(entries) == t.StepSize() && s.Local.N > 0 {
		return
	}
	s.IsDropping, s.Dropped = false, 0
	if t.Head.IsHolder && !t.hasContent() {
		t.Head.IsShedding, t.Head.Purged = true, rows.LogName{} // only its subjects are left
	}
}

// DiscardUploads frees the postings of all advertisements that are only partly stored.
func (t *Tx) DiscardUploads() {
	t.loadUploads()
	for _, a := range t.Loaded() {
		t.discardUpload(&a.row)
	}
}

package reconcile

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Reading returns how far the reader has come in a publisher's chain.
func (r *Reader) Reading(publisher peer.ID) rows.Reading { return r.Logs.Head(publisher).Reading }

// StopAt records that a walk has stopped at the publisher's signed head, before it could read it. Unread then lists the head.
func (r *Reader) StopAt(publisher peer.ID, head cid.Cid) error {
	if err := rows.CheckCID("head", head); err != nil {
		return err
	}
	return r.update("record the head of", publisher, func(t *tx) error {
		t.stopAt(head)
		return nil
	})
}

func (t *tx) stopAt(head cid.Cid) {
	if a := t.Ad(t.id(head)); !a.EndsWalk() && a.Link().IsZero() {
		successor := a.ID.Synthetic().Synthetic() // the first synthetic ID is that of its echo
		at := t.NewPosition()
		t.Write(facts.Entry{Op: facts.Read, Ad: successor, Previous: a.ID, PreviousCID: head, Kind: facts.Neutral, Position: at})
	}
	t.noteHead(head)
}

// SetLimit stores how many advertisements a walk may still read, from the given one downwards. A depth of 0 removes the limit. The reader
// only keeps these values for Reading.
func (r *Reader) SetLimit(publisher peer.ID, from cid.Cid, depth uint64) error {
	return r.update("record the depth limit of", publisher, func(t *tx) error {
		t.Head.Reading.LimitFrom, t.Head.Reading.LimitDepth = from, depth
		return nil
	})
}

// IsPassed reports whether an advertisement is at or below the publisher's checkpoint.
func (r *Reader) IsPassed(publisher peer.ID, ad cid.Cid) (passed bool, err error) {
	err = r.view("look for an advertisement of", publisher, func(t *tx) {
		checkpoint := t.Head.Reading.Checkpoint
		passed = checkpoint.Defined() && !t.placeOf(checkpoint).Before(t.placeOf(ad))
	})
	return passed, err
}

// MayHaveContentBelow reports whether the advertisements at and below a position can affect anything that the store has. They cannot if
// they are the rest of the log's first walk.
func (r *Reader) MayHaveContentBelow(publisher peer.ID, at facts.Position) bool {
	head := r.Logs.Head(publisher)
	isFirstWalk := !head.Reading.Checkpoint.Defined() && head.Reset == 0 && !head.IsConverted
	if !isFirstWalk {
		return true
	}
	oldest, err := r.Unread(publisher, int(head.Queued[rows.Unread]))
	return err != nil || len(oldest) == 0 || oldest[len(oldest)-1].Position != at
}

// TakeOver makes walks end at the advertisement at which another indexer has stopped. It does nothing if the log has read any of the
// chain, because the advertisements up to that point may remove its content.
func (r *Reader) TakeOver(publisher peer.ID, ad cid.Cid) error {
	if err := rows.CheckCID("advertisement", ad); err != nil {
		return err
	}
	return r.update("take over", publisher, func(t *tx) error {
		if t.Head.Ads == 0 && t.Head.Reset == 0 && !t.Head.IsConverted {
			t.exclude(ad)
			t.Head.Reading.Height, t.Head.Reading.InheritedHeight = 0, 0 // the height of that point is unknown
		}
		return nil
	})
}

// HasLog reports whether the store has any entries of a publisher.
func (r *Reader) HasLog(publisher peer.ID) bool { return len(r.Logs.Segments(publisher)) > 0 }

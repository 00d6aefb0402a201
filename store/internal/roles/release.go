package roles

import (
	"context"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Release ends the store's role as owner or holder of a publisher, and deletes its log, its content and its announced head. The chain is
// fetched from scratch if the publisher is assigned again. The end of the role is durable when Release returns nil, and the deletion
// continues after a crash. Release reports whether the store knew the publisher.
func (c *Store) Release(publisher peer.ID) (known bool, err error) {
	err = c.s.AdministerPeer("release", publisher, func(t *state.Tx) error {
		known = t.Publisher(publisher).Assignment.Role != 0 || t.Progress(publisher).Chain()
		if !known {
			return engine.ErrStop
		}
		return c.release(t, publisher, (*factlog.Tx).Release)
	})
	return known && err == nil, errors.Join(err, c.reader.AwaitPurge(context.Background(), publisher))
}

// RetirePublisher removes an unresponsive publisher. It first passes the publisher's current state to decide, which must return true to
// confirm the removal. RetirePublisher reports whether the removal took place.
//
// The removal is like Release, but also voids the other members' replicas, clears the publisher's addresses, and sets its phase to
// PhaseRemoved.
func (c *Store) RetirePublisher(
	publisher peer.ID, at time.Time, decide func(rows.PublisherState) bool,
) (st rows.PublisherState, done bool, err error) {
	err = c.s.AdministerPeer("retire publisher", publisher, func(t *state.Tx) (err error) {
		if st, _, err = engine.Get[rows.PublisherState](t.Batch, publisher); err != nil {
			return err
		}
		done = decide(st)
		if !done {
			return engine.ErrStop
		}
		// In these two phases, the call only completes a removal that an older release has started and already counted.
		if st.Phase != rows.PhaseRemoved && st.Phase != rows.PhaseReturning {
			st.Removals++
		}
		st.Phase, st.Removed, st.Tried = rows.PhaseRemoved, at, at
		st.LastAd = t.Progress(publisher).Mark.Ad
		if addrs := t.Publisher(publisher).Info.Addrs; len(addrs) > 0 {
			st.Addrs = addrs
		}
		return errors.Join(c.release(t, publisher, expire), t.SetInfo(publisher, rows.Publisher{}), t.Put(publisher, &st))
	})
	return st, done && err == nil, errors.Join(err, c.reader.AwaitPurge(context.Background(), publisher))
}

// expire voids all segments of a log.
func expire(log *factlog.Tx) {
	if log.Head.LastSegment > 0 {
		log.Forget(log.Tick())
	}
}

// release ends the store's role for a publisher, and resets its progress. deleteLog must start deleting its log.
func (c *Store) release(t *state.Tx, publisher peer.ID, deleteLog func(*factlog.Tx)) error {
	err := c.reader.Logs.UpdateIn(t, publisher, func(log *factlog.Tx) error {
		deleteLog(log)
		return nil
	})
	if err != nil {
		return err
	}
	w := t.ChangeProgress(publisher)
	*w = rows.Progress{Epoch: max(w.Mark.Pos, w.Epoch) + 1, LastPeerAtRelease: uint64(t.Totals.LastPeer)}
	t.After(func() {
		c.s.Rejections.Forget(publisher)
		c.s.Reclaims.Soon()
	})
	// No sync will handle a pending announce, and its row would prevent the purge of the publisher's other rows.
	return errors.Join(t.Unassign(publisher), setFrozenAt(t, publisher, rows.Stand{}), chains.DeleteAnnounced(t, publisher))
}

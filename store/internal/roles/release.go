package roles

import (
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Release ends the store's role as owner or holder (former owner) of a publisher, and removes the given providers as
// RetirePublisher does. It resets the publisher's progress, so the chain is fetched from scratch if the publisher is
// assigned again. It also deletes the publisher's announced head. The change is durable when Release returns nil.
// Release reports whether the store knew the publisher.
func (c *Store) Release(publisher peer.ID, providers []peer.ID, gone func(peer.ID) bool) (known bool, err error) {
	err = c.s.AdministerPeer("release", publisher, func(t *state.Tx) error {
		known = t.Publisher(publisher).Assignment.Role != 0 || t.Progress(publisher).Chain()
		if !known {
			return engine.ErrStop
		}
		// No sync will handle a pending announce, and its row would prevent the purge of the publisher's other rows.
		return errors.Join(release(t, publisher, providers, gone, false), chains.DeleteAnnounced(t, publisher))
	})
	return known && err == nil, err
}

// RestartChain durably drops an owner's ranges and progress, as if the publisher had just been assigned. It deletes no content, so the
// caller must determine that there is none.
func (c Fills) RestartChain(publisher peer.ID, at time.Time) error {
	return c.s.AdministerPeer("restart the chain of", publisher, func(t *state.Tx) error {
		if t.Publisher(publisher).Assignment.Role != rows.RoleOwner {
			return engine.ErrNotFound
		}
		if err := release(t, publisher, nil, nil, false); err != nil {
			return err
		}
		return open(t, publisher, at)
	})
}

// release ends the store's role for a publisher, and resets the publisher's progress. It removes each of the given providers, but only if
// isGone returns true for all of that provider's publishers. It also requests reprocessing of the publishers that depend on the released
// content.
func release(t *state.Tx, publisher peer.ID, providers []peer.ID, isGone func(peer.ID) bool, hasExpired bool) error {
	if logs := t.State.Logs; logs != nil {
		providers = nil // the log deletes exactly its own content
		if err := logs.Forget(t, publisher, hasExpired); err != nil {
			return err
		}
	}
	for _, p := range providers {
		if err := records.RetireProvider(t, p, isGone); err != nil {
			return err
		}
	}
	t.After(t.State.Reclaims.Soon)
	err := errors.Join(
		chains.RevisitLeaning(t, publisher), resetProgress(t, publisher), t.Unassign(publisher), setFrozenAt(t, publisher, rows.Stand{}))
	p := t.ChangePublisher(publisher)
	p.Progress.LastPeerAtRelease = uint64(t.Totals.LastPeer)
	// Forget the publisher's abandoned branches and imported content. If the publisher is assigned again, the store
	// must not claim that it still has them.
	p.Runs = p.Runs.ForgetLeft(rows.MaxPosition)
	return err
}

// RetirePublisher removes an unresponsive publisher. It first passes the publisher's current state to confirmFn, which
// must return true to confirm the removal. RetirePublisher reports whether the removal took place. The removal is one
// transaction, which is durable when RetirePublisher returns nil. The transaction:
//
//   - removes each of the given providers as RemoveProvider does, if isGone returns true for all of that
//     provider's publishers;
//   - ends the store's role, resets the publisher's progress and deletes its announced head, as Release does;
//   - clears the publisher's addresses and sets its phase to PhaseRemoved;
//   - requests reprocessing of the publishers that depend on this publisher's content (see LeansOn).
func (c *Store) RetirePublisher(
	publisher peer.ID, providers []peer.ID, gone func(peer.ID) bool, at time.Time, decide func(rows.PublisherState) bool,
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
		return errors.Join(release(t, publisher, providers, gone, true), chains.DeleteAnnounced(t, publisher),
			t.SetInfo(publisher, rows.Publisher{}), t.Put(publisher, &st))
	})
	return st, done && err == nil, err
}

// resetProgress resets a publisher's progress. It raises Progress.Epoch above all positions used so far. Ledger entries
// at or below that position are ignored, so this invalidates the stored outcomes of the publisher's ads.
func resetProgress(t *state.Tx, pub peer.ID) error {
	top, err := chains.TopWithin(t.Batch, pub, t.Progress(pub))
	if err != nil {
		return err
	}
	for _, prefix := range rows.Counted {
		if err := t.DeletePrefix(rows.PeerKey(prefix, pub)); err != nil {
			return err
		}
	}
	p := t.ChangePublisher(pub)
	w := &p.Progress
	p.Runs = p.Runs.Ended(w.Mark.Pos)
	// Set the epoch above every position in use. Add resetStride, because a running chain walk may have given ads
	// positions that are not stored yet. Those are at most resetStride above the highest stored position.
	*w = rows.Progress{Epoch: top + resetStride, Multihashes: w.Multihashes, LastPeerAtRelease: w.LastPeerAtRelease}
	t.After(func() { t.State.Rejections.StartEpoch(pub, uint64(w.Epoch)) })
	return errors.Join(chains.DropCursors(t, pub, top), t.SetRequests(pub, rows.Requests{}))
}

// resetStride is the number of positions to leave unused when a publisher's progress is reset, so that older ads can be added later. The
// unused positions lie between Progress.Epoch and the next checkpoint. Package ingest leaves the same gap between two chain walks.
const resetStride = rows.ResetStride

package reconcile

import (
	"context"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// ErrNotWaived is returned by Requeue for an advertisement that has been neither rejected nor excluded.
var ErrNotWaived = errors.New("the advertisement is neither rejected nor excluded")

// waive writes a waiver, unless the advertisement has one. If no walk has read the advertisement, walks end there from now on.
func (t *tx) waive(a *factlog.Ad, outcome facts.Outcome, reason string) {
	if a.Waiver == nil || !a.EndsWalk() {
		t.Write(facts.Entry{
			Op: facts.Waived, Ad: a.ID, Outcome: outcome, Reason: rows.CutReason(reason), EndsWalk: !a.Read, CID: a.CID(),
		})
	}
}

// Reject gives up an addition that is waiting to be stored, or an advertisement at which a walk has stopped. It returns ErrNotWanted for
// any other. If the addition was only to refill its item, it keeps that item and its outcome, and kept is true.
func (r *Reader) Reject(publisher peer.ID, ad cid.Cid, reason string) (kept bool, err error) {
	err = r.update("reject an advertisement of", publisher, func(t *tx) error {
		a := t.Ad(t.id(ad))
		if queue := t.QueueOf(a); queue != rows.Unstored && queue != rows.Unread {
			return ErrNotWanted
		}
		outcome, _ := t.outcomeOf(a)
		kept = a.Refilling() && outcome == facts.Applied
		t.Head.Reading.RefillFailed = t.Head.Reading.RefillFailed || kept || t.Head.Refill && a.WasVerified && !a.Read
		a.SetRefilling(false)
		if !kept {
			t.Head.Reading.IsPartial = t.Head.Reading.IsPartial || !a.Read && !a.WasVerified
			t.waive(a, facts.Rejected, reason)
			r.countOutcome(t, facts.Rejected)
		}
		return nil
	})
	return kept, err
}

// Exclude makes walks end at an advertisement, and gives up the work that is waiting at or below it. It implements depth limits.
func (r *Reader) Exclude(publisher peer.ID, ad cid.Cid) error {
	if err := rows.CheckCID("advertisement", ad); err != nil {
		return err
	}
	for more := true; more; {
		err := r.update("exclude advertisements of", publisher, func(t *tx) error {
			more = t.exclude(ad)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *tx) exclude(ad cid.Cid) (more bool) {
	top := t.Ad(t.id(ad))
	if !top.EndsWalk() {
		if top.Link().IsZero() { // no walk has come here, so the whole log is older
			t.stopAt(ad)
		}
		t.Write(facts.Entry{Op: facts.Waived, Ad: top.ID, Outcome: facts.Excluded, EndsWalk: true, CID: ad})
		t.Head.Reading.IsPartial = true
	}
	limit := t.placeOf(ad)
	for _, queue := range []rows.Queue{rows.Unread, rows.Unstored} {
		page := t.Queue(queue, factlog.Page{Limit: t.StepSize()})
		for i, a := range page {
			if limit.Before(t.placeOf(a.CID())) {
				break
			}
			a.SetRefilling(false)
			if t.QueueOf(a) == queue {
				t.waive(a, facts.Excluded, "")
			}
			more = more || i == t.StepSize()-1
		}
	}
	if t.HasDirtyContexts() { // the checkpoint must not pass a removal that is still being applied
		t.DirtyContexts(dirtyContextsPerStep)
		return true
	}
	if !more && !limit.Before(t.placeOf(t.Head.Reading.Checkpoint)) {
		t.setCheckpoint(ad, limit)
	}
	return more
}

// Requeue cancels the waiver of an advertisement, so that it is fetched again.
func (r *Reader) Requeue(publisher peer.ID, ad cid.Cid) error {
	return r.update("requeue an advertisement of", publisher, func(t *tx) error {
		a := t.Ad(t.id(ad))
		if outcome, _ := t.outcomeOf(a); outcome != facts.Rejected && outcome != facts.Excluded {
			return ErrNotWaived
		}
		t.requeue(a, ad)
		return nil
	})
}

// RequeueAll calls Requeue for each advertisement that has a waiver. rejected.ByPolicy stands for all that the policy has rejected.
func (r *Reader) RequeueAll(publisher peer.ID, ads []cid.Cid) error {
	for _, ad := range ads {
		var err error
		if ad == rejected.ByPolicy {
			_, err = r.Readmit(context.Background(), publisher, rejected.ConcernsPolicy)
		} else {
			err = r.Requeue(publisher, ad)
		}
		if err != nil && !errors.Is(err, ErrNotWaived) {
			return err
		}
	}
	return nil
}

func (t *tx) requeue(a *factlog.Ad, ad cid.Cid) {
	t.Write(facts.Entry{Op: facts.Requeued, Ad: a.ID, CID: ad})
	// Only a walk can tell whether a removal follows an unread advertisement, and the log lacks the removals of an inherited chain.
	if !a.Read && (a.Link().IsZero() || a.EndsWalk()) && (!t.Head.Reading.NeedsHead || t.Head.Reset == 0) {
		t.readAgain()
	}
}

// Resync makes the reader read a publisher's chain again. It cancels the waivers, and undoes the removals of abandoned branches. If refill
// is true, the multihashes of the existing items are fetched again as well. Lookups find those items throughout.
func (r *Reader) Resync(publisher peer.ID, refill bool) error {
	return r.update("resync", publisher, func(t *tx) error {
		skipped := t.skippedGaps()
		t.Write(facts.Entry{Op: facts.Reset})
		for _, waiver := range skipped {
			t.Write(waiver)
		}
		t.Head.Refill, t.Head.Reading.IsPartial = refill, len(skipped) > 0
		t.Head.Reading.RefillFailed = t.Head.Reading.RefillFailed && !refill
		return nil
	})
}

// skippedGaps returns copies of the waivers of the advertisements that no walk has ever been able to read. A resync keeps them, because it
// would otherwise wait at each until the operator has skipped it again.
func (t *tx) skippedGaps() (waivers []facts.Entry) {
	for _, a := range t.Queue(rows.Refused, factlog.Page{Limit: maxSkippedGaps}) {
		if a.Waiver != nil && a.Waiver.Op == facts.Waived && a.Waiver.EndsWalk && !a.WasVerified {
			waivers = append(waivers, *a.Waiver)
		}
	}
	return waivers
}

// maxSkippedGaps limits the rejections among which skippedGaps looks.
const maxSkippedGaps = 4096

// Readmit requeues the rejected advertisements whose reason matches, and returns their number. It is for a change of the policy, and reads
// the whole log.
func (r *Reader) Readmit(ctx context.Context, publisher peer.ID, match func(reason string) bool) (requeued int, err error) {
	for after, more := (rows.LogName{}), true; more; {
		err := r.update("readmit advertisements of", publisher, func(t *tx) error {
			var waived []*factlog.Ad
			waived, after, more = t.WaivedAfter(after)
			for _, a := range waived {
				if outcome, reason := t.outcomeOf(a); outcome == facts.Rejected && match(reason) {
					requeued++
					t.requeue(a, a.CID())
				}
			}
			return ctx.Err()
		})
		if err != nil {
			return requeued, err
		}
	}
	return requeued, nil
}

// Forget deletes a publisher's log and all of its content, so that it is new if it returns. It waits until that is done.
func (r *Reader) Forget(ctx context.Context, publisher peer.ID) error {
	_, err := r.Logs.Update("forget", publisher, func(t *factlog.Tx) error {
		if t.Head.LastSegment > 0 {
			t.Forget(t.Tick())
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.AwaitPurge(ctx, publisher)
}

// Void deletes the segments of a publisher's log that were born until the given time; see factlog.Tx.Forget. It works at a holder too.
func (r *Reader) Void(publisher peer.ID, until segment.Time) error {
	_, err := r.Logs.Update("forget the expired segments of", publisher, func(t *factlog.Tx) error {
		t.Forget(until)
		return nil
	})
	return err
}

// AwaitPurge finishes deleting the void part of a publisher's log.
func (r *Reader) AwaitPurge(ctx context.Context, publisher peer.ID) (err error) {
	for err == nil && r.Logs.Head(publisher).Purging {
		_, err = r.Logs.Update("delete the log of", publisher, func(t *factlog.Tx) error {
			t.CatchUp()
			return ctx.Err()
		})
	}
	return err
}

// DeleteProvider kills all of a provider's items and waives their advertisements, so that only a resync brings them back. It takes time in
// proportion to their number. Advertisements that are stored later create new items.
func (r *Reader) DeleteProvider(ctx context.Context, provider peer.ID) error {
	for from, more := []byte(nil), true; more; {
		_, err := r.s.ChangeSeq("delete the content of", provider, func(st *state.Tx) error {
			contextIDs, next, err := records.ContextsOf(st, provider, from, dirtyContextsPerStep)
			if err != nil {
				return err
			}
			done, err := r.deleteContexts(st, provider, contextIDs)
			if done {
				from, more = next, next != nil
			}
			return errors.Join(err, ctx.Err())
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ContextsOf returns up to limit contexts of a provider that have items in this store, by publisher. The first call must pass nil, and
// each further call the result next of the preceding one, until that is nil.
func (r *Reader) ContextsOf(provider peer.ID, from []byte, limit int) (contexts map[peer.ID][]facts.ContextKey, next []byte, err error) {
	err = r.s.Read(func(st *state.Tx) (err error) {
		var contextIDs [][]byte
		if contextIDs, next, err = records.ContextsOf(st, provider, from, limit); err != nil {
			return err
		}
		contexts, err = r.byPublisher(st, provider, contextIDs)
		return err
	})
	return contexts, next, err
}

// DeleteContexts is like DeleteProvider, for contexts that another store has found with ContextsOf.
func (r *Reader) DeleteContexts(ctx context.Context, publisher peer.ID, contexts []facts.ContextKey) (err error) {
	for done := false; !done && err == nil; {
		err = r.update("delete content of", publisher, func(t *tx) error {
			done = t.deleteItems(contexts)
			return ctx.Err()
		})
	}
	return err
}

// byPublisher returns the keys of some contexts, by the publishers whose items they have.
func (r *Reader) byPublisher(st *state.Tx, provider peer.ID, contextIDs [][]byte) (map[peer.ID][]facts.ContextKey, error) {
	contexts := make(map[peer.ID][]facts.ContextKey)
	for _, contextID := range contextIDs {
		id, rec, err := records.Record(st, provider, contextID)
		if err != nil {
			return nil, err
		}
		publishers, err := records.PublishersOf(st, id, rec)
		if err != nil {
			return nil, err
		}
		for _, publisher := range publishers {
			contexts[publisher] = append(contexts[publisher], r.s.KeySecret.ContextKey(provider, contextID))
		}
	}
	return contexts, nil
}

// deleteContexts takes one step in deleting the items of some contexts, and reports whether that was the last.
func (r *Reader) deleteContexts(st *state.Tx, provider peer.ID, contextIDs [][]byte) (done bool, err error) {
	contexts, err := r.byPublisher(st, provider, contextIDs)
	if err != nil {
		return false, err
	}
	done = true
	for publisher, keys := range contexts {
		err := r.updateIn(st, publisher, func(t *tx) error {
			done = t.deleteItems(keys) && done
			return nil
		})
		if err != nil {
			return false, fmt.Errorf("publisher %s: %w", publisher, err)
		}
	}
	return done, nil
}

func (t *tx) deleteItems(contexts []facts.ContextKey) (done bool) {
	budget := t.StepSize()
	for _, key := range contexts {
		for c := t.Context(key); c.Items() > 0 && !t.Failed(); budget-- {
			if budget == 0 {
				return false
			}
			item, ad := c.OldestItem()
			if !ad.IsSynthetic() {
				t.Write(facts.Entry{Op: facts.Waived, Ad: ad, Outcome: facts.Deleted})
			}
			t.Ad(ad).SetRefilling(false)
			t.Write(facts.Entry{Op: facts.Killed, Item: item})
		}
	}
	return true
}

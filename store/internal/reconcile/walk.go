package reconcile

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Advertisement is an advertisement that has been fetched and checked.
type Advertisement struct {
	CID, Previous cid.Cid
	// Kind is facts.Unverified if the advertisement is invalid. Rejection then says why, and the remaining fields are ignored.
	Kind      facts.Kind
	Rejection string

	facts.Body
	Addrs     []string         // the provider's addresses; empty means unchanged
	Extension *facts.Extension // only Override and Providers are used; nil means unchanged
}

// check returns rows.ErrInvalid if a field of a verified advertisement exceeds the limits of a row.
func (ad *Advertisement) check() error {
	err := cmp.Or(records.CheckRecord(&ad.Body), records.CheckRegistration(ad.Addrs, records.ExtendedSetOf(ad.Extension)))
	if err == nil && ad.Kind == facts.Addition {
		err = rows.CheckCID("entries", ad.Entries)
	}
	return err
}

// Walk is a part of a walk along a chain.
type Walk struct {
	Publisher peer.ID
	// Ads are consecutive advertisements, newest first. The first is either the publisher's signed head, or one that Reader.Unread has
	// listed, which includes the predecessor of the last one of the preceding part.
	Ads      []Advertisement
	FromHead bool
	// Again asks for a resync of only these advertisements: their waivers are cancelled, and their items refilled.
	Again bool
}

// Recorded is the state of an advertisement after Record.
type Recorded struct {
	Position facts.Position
	// Outcome is facts.Pending if the advertisement's multihashes are to be fetched, even if only to refill its item.
	Outcome facts.Outcome
	Reason  string
}

// Record adds a part of a walk to the publisher's log, and applies all but the multihashes of its additions. The walk can then be resumed
// from the log alone. The result has an element for each advertisement.
//
// Record returns engine.ErrQuotaFull if the store has no room for the log to grow, and engine.ErrConflict if nothing leads to the first
// advertisement any more, because the chain is being read again.
func (r *Reader) Record(w Walk) (recorded []Recorded, err error) {
	err = r.update("record advertisements of", w.Publisher, func(t *tx) error {
		if r.s.Quota.Full() {
			return engine.ErrQuotaFull
		}
		ads, registry := make([]*factlog.Ad, len(w.Ads)), newRegistry(t)
		for i := range w.Ads {
			if ads[i], err = t.read(w.Ads[i], i == 0 && w.FromHead, registry); err != nil {
				return fmt.Errorf("advertisement %s: %w", w.Ads[i].CID, err)
			}
			if w.Again && ads[i].Kind != facts.Unverified {
				t.reapply(ads[i])
			}
		}
		registry.write()
		if w.FromHead && len(ads) > 0 {
			t.noteHead(w.Ads[0].CID)
		}
		t.afterStep = func() {
			for _, a := range ads {
				recorded = append(recorded, t.recorded(a))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return recorded, nil
}

func (t *tx) recorded(a *factlog.Ad) Recorded {
	outcome, reason := t.outcomeOf(a)
	if t.QueueOf(a) == rows.Unstored {
		outcome = facts.Pending
	}
	t.r.countOutcome(t, outcome)
	return Recorded{Position: a.Position, Outcome: outcome, Reason: reason}
}

// read writes the entries for one advertisement of a walk.
func (t *tx) read(ad Advertisement, isHead bool, registry *registry) (*factlog.Ad, error) {
	if err := errors.Join(rows.CheckCID("advertisement", ad.CID), checkLink(ad)); err != nil {
		return nil, err
	}
	if ad.Kind != facts.Unverified {
		if err := ad.check(); err != nil {
			ad.Kind, ad.Rejection = facts.Unverified, err.Error()
		}
	}
	a := t.Ad(t.id(ad.CID))
	at := cmp.Or(a.Link(), a.Position)
	if at.IsZero() && isHead {
		at = t.NewPosition()
	}
	if at.IsZero() {
		return nil, fmt.Errorf("no walk leads to it: %w", engine.ErrConflict)
	}

	e := facts.Entry{
		Op: facts.Read, Ad: a.ID, Previous: t.id(ad.Previous), Kind: ad.Kind, Position: at, CID: ad.CID, PreviousCID: ad.Previous,
	}
	if ad.Kind.HasContext() {
		e.Context = t.contextKey(&ad.Body)
	}
	if ad.Kind == facts.Addition || ad.Kind == facts.Update {
		e.Body = &ad.Body
	}
	isNew := !a.Read || a.Kind == facts.Unverified && ad.Kind != facts.Unverified
	wasVerified := a.WasVerified
	if isNew {
		t.Write(e)
		t.retractEcho(a)
		t.noteFork(a, ad.Previous)
		t.noteStart(a)
	} else {
		t.Restore(a, ad.CID, ad.Previous, e.Body)
	}
	if ad.Kind == facts.Unverified {
		t.waive(a, facts.Rejected, ad.Rejection)
		return a, nil
	}
	registry.offer(&ad, facts.Origin{Ad: a.ID, Position: at})
	if isNew && ad.Kind == facts.Addition {
		t.findItem(a)
	}
	if isNew && ad.Kind == facts.Removal {
		t.spareMigratedItems(a)
	}
	if isNew && !wasVerified && !t.wasAppliedBeforeMigration(a) {
		t.findEchoes(a, &ad)
	}
	return a, nil
}

func checkLink(ad Advertisement) error {
	if !ad.Previous.Defined() {
		return nil
	}
	return rows.CheckCID("previous advertisement", ad.Previous)
}

// findItem decides what to do about an addition that has just been read, if this store may have its multihashes already.
func (t *tx) findItem(a *factlog.Ad) {
	switch {
	case t.IsSuperseded(a):
	case len(a.Items) > 0:
		a.SetRefilling(t.Head.Refill && localItem(a) != 0)
	case t.Head.IsConverted:
		t.findMigratedItem(a)
	}
}

// reapply cancels the waiver of a verified advertisement, and asks for a refill of its item.
func (t *tx) reapply(a *factlog.Ad) {
	isMigrated := a.Waiver != nil && a.Waiver.Outcome == facts.Applied && t.hasMigratedItem(a)
	if a.Waiver != nil && !isMigrated {
		t.Write(facts.Entry{Op: facts.Requeued, Ad: a.ID})
	}
	if a.Kind == facts.Addition && !t.IsSuperseded(a) && (isMigrated && t.migratedItemOf(a) != 0 || localItem(a) != 0) {
		a.SetRefilling(true)
	}
}

// localItem returns the record ID of the advertisement's newest item whose postings this store has, or 0.
func localItem(a *factlog.Ad) (record uint64) {
	for _, item := range a.Items {
		record = cmp.Or(item.Record, record)
	}
	return record
}

// SawHead tells the reader that the publisher serves a head at which a walk ends immediately; see EndsWalk.
func (r *Reader) SawHead(publisher peer.ID, head cid.Cid) error {
	if reading := r.Logs.Head(publisher).Reading; reading.Newest == head && !reading.NeedsHead {
		return nil
	}
	return r.update("record the head of", publisher, func(t *tx) error {
		if t.Ad(t.id(head)).EndsWalk() {
			t.noteHead(head)
		}
		return nil
	})
}

// noteHead makes a head the newest one, unless it is known to be stale.
func (t *tx) noteHead(head cid.Cid) {
	reading := &t.Head.Reading
	if !reading.Newest.Defined() || !t.placeOf(head).Before(t.placeOf(reading.Newest)) {
		reading.Newest = head
	}
	reading.NeedsHead = t.isInheritedBacklog(reading.Newest)
}

// placeOf returns the position of an advertisement, even if no walk has read it. It returns the zero value if there is none.
func (t *tx) placeOf(ad cid.Cid) facts.Position {
	if !ad.Defined() {
		return facts.Position{}
	}
	a := t.Peek(t.id(ad))
	if !a.Read && a.Inherited != nil && t.Head.Reset < a.Inherited.Time {
		return t.inheritedPosition(a)
	}
	return cmp.Or(a.Position, a.Link())
}

// EndsResumedWalk is like EndsWalk, for a walk that has started at a result of Unread. Such a walk passes the advertisements that are to be
// read again, unless they wait for a retry. A relaxed policy can make that a whole chain, and a walk records it in batches.
func (r *Reader) EndsResumedWalk(publisher peer.ID, ad cid.Cid) (ends bool, err error) {
	err = r.view("look for an advertisement of", publisher, func(t *tx) {
		a := t.Ad(t.id(ad))
		ends = a.EndsWalk() && (t.QueueOf(a) != rows.Unread || a.Trouble().Attempts > 0)
	})
	return ends, err
}

// EndsWalk reports whether a walk has no need to read an advertisement.
func (r *Reader) EndsWalk(publisher peer.ID, ad cid.Cid) (ends bool, err error) {
	err = r.view("look for an advertisement of", publisher, func(t *tx) {
		a := t.Ad(t.id(ad))
		ends = a.EndsWalk()
	})
	return ends, err
}

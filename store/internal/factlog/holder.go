package factlog

// A holder uses the same tables as an owner, but has no entries. Its rows are stand-ins for its items and for their subjects. It therefore
// becomes an owner by following the log from the start, and an owner becomes a holder by deleting all other rows.

import (
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Own makes the store an owner of a publisher's log, or renews the promise that WithdrawLog has ended. A new owner has an empty log, which
// Follow fills. Own returns ErrBusy while the store is still deleting an earlier log.
func (c *Store) Own(publisher peer.ID) error {
	return c.updateNow("become an owner of", publisher, (*Tx).own)
}

// OwnSoon is like Own, but does not wait until the change is durable.
func (c *Store) OwnSoon(publisher peer.ID) error {
	_, err := c.Update("become an owner of", publisher, (*Tx).own)
	return err
}

func (t *Tx) own() error {
	if t.Head.IsShedding || t.Head.IsHolder && t.Head.Purging {
		return ErrBusy
	}
	if t.Head.IsHolder {
		t.Head = rows.LogHead{Forgotten: t.Head.Forgotten, LastSegment: t.Head.LastSegment, IsConverted: t.Head.IsConverted}
		for _, number := range t.segmentNumbers() {
			t.changeSegment(number).Followed = 0
		}
	}
	t.Head.IsLeaving = false
	t.Observe(t.Tick()) // a log without entries exists only if its head differs from the zero value
	return nil
}

// becomeHolder ends the log, and leaves the deletion of its rows to the upkeep.
func (t *Tx) becomeHolder() {
	// This empties the queues, and makes each advertisement leave its context when it is loaded.
	t.applyReset(&entry{LogEntry: rows.LogEntry{Entry: facts.Entry{Op: facts.Reset, Time: t.Tick()}}})
	t.Head = rows.LogHead{
		Forgotten: t.Head.Forgotten, LastSegment: t.Head.LastSegment, IsConverted: t.Head.IsConverted,
		Reset: t.Head.Reset, Dirty: t.Head.Dirty, Clock: t.clock, IsHolder: true, IsShedding: true,
	}
	for _, number := range t.segmentNumbers() {
		s := t.changeSegment(number)
		s.Length, s.Followed = 0, s.Length
	}
}

// hasContent reports whether the store has, or has had, items of any segment that it has not dropped.
func (t *Tx) hasContent() bool {
	return t.findSegment(func(s rows.Segment) bool { return s.Have > 0 }) != 0
}

// shed visits the next rows of a former log. It deletes those that a holder does not need, and makes the others stand-ins.
func (t *Tx) shed() {
	keepsSubjects := t.hasContent()
	entries := t.entriesAfter(t.Head.Purged, math.MaxUint32, t.StepSize())
	for _, e := range entries {
		switch {
		case !isSubject(e.Op):
			t.shedEntry(e)
		case keepsSubjects:
			e.StandIn = true
		default:
			t.forgetSubject(e)
			e.deleted = true
		}
		t.Head.Purged = e.local
	}
	if len(entries) < t.StepSize() {
		t.Head.IsShedding, t.Head.Purged = false, rows.LogName{}
	}
}

func (t *Tx) shedEntry(e *entry) {
	if e.Context != (facts.ContextKey{}) {
		if c := t.Context(e.Context); c.row.Description == e.local {
			c.setShown(c.shown())
			c.row.Description = rows.LogName{}
		}
	}
	if !e.Previous.IsZero() {
		t.Ad(e.Previous) // this deletes the row of an advertisement at which a walk has stopped
	}
	if e.Record != 0 {
		t.Ad(e.Ad)
		e.StandIn, e.IsCopied, e.Body = true, true, nil
		return
	}
	if isListed(e) {
		t.unlist(e)
	}
	e.deleted = true
}

// hold applies an entry to a holder's items, and keeps nothing else of it.
func (t *Tx) hold(number uint32, e *facts.Entry) {
	s := t.changeSegment(number)
	s.Followed, s.LastTime = e.Name.N, max(s.LastTime, e.Time)
	t.clock = max(t.clock, e.Time)
	switch e.Op {
	case facts.Stored, facts.Described:
		if e.Body == nil {
			break
		}
		if c := t.Context(e.Context); c.Items() > 0 && e.Version().Compare(c.shown()) > 0 {
			c.setShown(e.Version())
			t.Fail(records.Describe(t.Rows, t.publisher, e.Body, e.Time))
		}
	case facts.Killed:
		if item := t.entry(rows.LogName{Segment: t.knownNumber(e.Item.Segment), N: e.Item.N}); item != nil && item.IsItem() {
			t.removeItem(item)
		}
	case facts.Registered, facts.Extended:
		if t.concernsItems(e) {
			t.offerSubject(e)
		}
	}
}

// concernsItems reports whether a holder needs a Registered or Extended entry. It gets the first of each subject with a copy.
func (t *Tx) concernsItems(e *facts.Entry) bool {
	switch {
	case t.subject(t.subjectKeyOf(e)) != nil:
		return true
	case e.Op == facts.Registered:
		return false
	case len(e.Extension.ContextID) == 0:
		return t.Registration(e.Extension.Provider) != nil
	}
	return t.Context(t.store.s.KeySecret.ContextKey(e.Extension.Provider, e.Extension.ContextID)).Items() > 0
}

package factlog

// This file has the target's side of a copy (rule 5), which package transfer drives through the stages of rows.CopyStage. Each item gets a
// record ID before its postings arrive, and lookups ignore that ID until Show has added it to a record.

import (
	"errors"
	"fmt"
	"math"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// ErrUnwanted means that a store does not copy a segment, because that is void or the store has withdrawn it.
var ErrUnwanted = errors.New("the segment is void or withdrawn")

// StartCopy starts to copy the items of a segment up to a number, unless the store has those or an earlier copy is unfinished. A store that
// had nothing of the publisher becomes a holder. StartCopy returns ErrUnwanted, or ErrBusy if the upkeep has to finish first.
func (t *Tx) StartCopy(id segment.ID, through uint32) error {
	s := t.segment(t.knownNumber(id))
	switch {
	case t.isVoid(id) || s.IsLeaving:
		return ErrUnwanted
	case t.Head.Purging || s.IsDropping:
		return ErrBusy
	case through <= s.Have || s.Incoming.Stage != rows.NotCopying:
		return nil
	}
	t.Head.IsHolder = t.Head.IsHolder || !t.exists()
	t.changeSegment(t.numberOf(id)).Incoming = rows.Incoming{Stage: rows.Reserving, Through: through}
	return nil
}

// AbandonCopy ends the unfinished copy of a segment, if there is one. The items that lookups already find stay.
func (t *Tx) AbandonCopy(id segment.ID) {
	if number := t.knownNumber(id); !t.isVoid(id) && t.segment(number).Incoming.Stage != rows.NotCopying {
		t.dropUnpromised(number)
	}
}

// incoming returns the number of a segment whose copy is in the given stage. Otherwise it makes the transaction fail, and returns 0.
func (t *Tx) incoming(id segment.ID, stage rows.CopyStage) uint32 {
	number := t.knownNumber(id)
	switch s := t.segment(number); {
	case t.isVoid(id) || s.IsLeaving:
		t.Fail(ErrUnwanted)
	case t.Head.Purging:
		t.Fail(ErrBusy)
	case s.Incoming.Stage != stage:
		t.Fail(fmt.Errorf("the copy of segment %s has been abandoned: %w", id, engine.ErrConflict))
	default:
		return number
	}
	return 0
}

// Reserve allocates record IDs for those of a source's items that are part of the copy, and that have none yet.
func (t *Tx) Reserve(id segment.ID, items []LocalItem) {
	number := t.incoming(id, rows.Reserving)
	s := t.segment(number)
	for _, item := range items {
		name := rows.LogName{Segment: number, N: item.N}
		key := rows.ReservationKey(t.log.number, name)
		if t.Failed() || item.N <= s.Have || item.N > s.Incoming.Through || t.isKilled(name) || t.has(key) {
			continue
		}
		record, err := t.Rows.NewID()
		t.Fail(errors.Join(err, t.Rows.Set(key, rows.Encode(&rows.Reservation{Record: record, Multihashes: item.Multihashes}))))
	}
}

// isKilled reports whether the log shows that an item is gone. A holder has no such knowledge.
func (t *Tx) isKilled(name rows.LogName) bool {
	if e := t.entry(name); e != nil {
		return !e.IsItem()
	}
	return name.N <= t.segment(name.Segment).Length
}

// AdvanceCopy moves the copy of a segment from one stage to the next.
func (t *Tx) AdvanceCopy(id segment.ID, from rows.CopyStage) {
	if number := t.incoming(id, from); number != 0 {
		t.changeSegment(number).Incoming.Stage++
	}
}

// NoteLoaded records that the reserved items' postings below a hash are durable, so that another attempt need not load them.
func (t *Tx) NoteLoaded(id segment.ID, below [facts.HashBytes]byte) {
	if number := t.incoming(id, rows.Loading); number != 0 {
		t.changeSegment(number).Incoming.Loaded = below
	}
}

// Reserved returns up to StepSize of the reserved items of a segment above a number, in ascending order.
func (t *Tx) Reserved(id segment.ID, after uint32) []LocalItem {
	return t.reservedAfter(t.knownNumber(id), after)
}

func (t *Tx) reservedAfter(number, after uint32) (items []LocalItem) {
	first := append(rows.ReservationKey(t.log.number, rows.LogName{Segment: number, N: after}), 0)
	end := append(rows.ReservationKey(t.log.number, rows.LogName{Segment: number, N: math.MaxUint32}), 0)
	t.Fail(engine.Scan(t.reader, first, end, func(k, v []byte) error {
		key, keyErr := rows.ParseLogKey(k)
		w, err := rows.Decode[rows.Reservation](v)
		items = append(items, LocalItem{N: key.Name.N, Multihashes: w.Multihashes, Record: w.Record})
		if err := errors.Join(keyErr, err); err != nil || len(items) < t.StepSize() {
			return err
		}
		return engine.ErrStop
	}))
	return items
}

func mayHaveReservations(s rows.Segment) bool {
	return s.IsDropping || s.Incoming.Stage != rows.NotCopying
}

// discardReservations frees the postings of up to StepSize reserved items of a segment, and reports whether none are left.
func (t *Tx) discardReservations(number uint32) (done bool) {
	items := t.reservedAfter(number, 0)
	for _, item := range items {
		t.endReservation(number, item)
		t.Fail(records.DiscardPostings(t.Rows, item.Record, item.Multihashes))
	}
	return len(items) < t.StepSize()
}

func (t *Tx) endReservation(number uint32, item LocalItem) {
	t.Fail(t.Rows.Delete(rows.ReservationKey(t.log.number, rows.LogName{Segment: number, N: item.N})))
}

// Show makes lookups find the next reserved items that a page lists, and discards those that it omits. It reports whether it has reached
// the end of the page or of the copy. The page must have been read after the postings, and must start at or below the segment's Have.
func (t *Tx) Show(page *facts.ItemPage) (done bool) {
	number := t.incoming(page.Segment, rows.Showing)
	if t.Head.IsShedding || t.IsBehind() {
		t.Fail(ErrBusy)
	}
	if page.After > t.segment(number).Have {
		t.Fail(fmt.Errorf("the page starts after item %d: %w", page.After, rows.ErrInvalid))
	}
	if t.Failed() {
		return false
	}
	t.Observe(page.Clock)
	t.followFrom(page.Applied)
	for i := range page.Subjects {
		t.offerSubject(&page.Subjects[i])
	}

	s := t.changeSegment(number)
	end := max(min(page.Through, s.Incoming.Through), s.Have)
	reserved := t.reservedAfter(number, s.Have)
	s.Have = end
	if len(reserved) == t.StepSize() {
		s.Have = min(reserved[len(reserved)-1].N, end)
	}
	for _, item := range reserved {
		if item.N <= s.Have {
			t.showReserved(number, item, page)
		}
	}
	if s.Have == s.Incoming.Through {
		s.Incoming = rows.Incoming{}
	}
	return s.Have == end
}

// followFrom makes a holder apply the entries again that a source had not applied. A holder without content needs no earlier ones either.
func (t *Tx) followFrom(source segment.Lengths) {
	if !t.Head.IsHolder {
		return // an owner's tables already tell what those entries do to the items
	}
	if !t.hasContent() {
		for id, n := range source {
			if !t.isVoid(id) {
				t.changeSegment(t.numberOf(id)).Followed = n
			}
		}
	}
	for _, number := range t.segmentNumbers() {
		if s := t.segment(number); s.Followed > source[s.ID] {
			t.changeSegment(number).Followed = source[s.ID]
		}
	}
}

func (t *Tx) showReserved(number uint32, reserved LocalItem, page *facts.ItemPage) {
	t.endReservation(number, reserved)
	name := rows.LogName{Segment: number, N: reserved.N}
	item := page.Find(reserved.N)
	if item == nil || t.isKilled(name) {
		t.Fail(records.DiscardPostings(t.Rows, reserved.Record, reserved.Multihashes))
		return
	}
	e := t.entry(name)
	if e == nil {
		e = t.putEntry(name, rows.LogEntry{Entry: item.Stored, StandIn: true, IsCopied: true})
		t.Head.IsConverted = t.Head.IsConverted || e.Migrated
	}
	t.addPostings(e, reserved.Record, item)
}

// addPostings makes lookups find an item of another member, whose postings the store has under the given record ID.
func (t *Tx) addPostings(e *entry, record uint64, item *facts.Item) {
	e.Record = record
	t.list(e)
	s := t.changeSegment(e.local.Segment)
	s.Local.Add(e.local.N)
	s.Multihashes += e.Multihashes

	metadata, described := t.Context(e.Context).chooseMetadata(item)
	body := item.Body
	body.Metadata = metadata
	t.Fail(records.AddItem(t.Rows, t.publisher, &body, described, e.Record, e.Multihashes))
}

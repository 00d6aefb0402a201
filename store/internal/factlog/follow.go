package factlog

import (
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// EntriesBeyond returns the first entries of a publisher's log that are not among the given names, at most limit of them. They are in
// the order of their times, so a log that gets a prefix of them still has all that the writer of each of its entries knew.
//
// It omits the segments that were born until forgotten. The numbers of the entries skip those of obsolete ones. If the last entry of a
// segment is obsolete, an entry with the op facts.Obsolete takes its place, so that the recipient learns the segment's length.
func (t *Tx) EntriesBeyond(have segment.Lengths, forgotten segment.Time, limit int) (entries []facts.Entry) {
	for _, s := range t.SegmentsBeyond(have) {
		if s.ID.Born <= forgotten {
			continue
		}
		tail := t.tail(t.knownNumber(s.ID), have, limit)
		if len(entries) == 0 { // one segment is already in order
			entries = tail[:min(limit, len(tail))]
			continue
		}
		entries = append(entries, tail...)
		slices.SortFunc(entries, func(a, b facts.Entry) int { return a.Compare(&b) })
		entries = entries[:min(limit, len(entries))]
	}
	return entries
}

// EntriesBeyond is like the method of Tx, for the durable state.
func (c *Store) EntriesBeyond(publisher peer.ID, have segment.Lengths, limit int) (entries []facts.Entry, err error) {
	if err := c.ViewDurable(publisher, func(t *Tx) { entries = t.EntriesBeyond(have, 0, limit) }); err != nil {
		return nil, err
	}
	return entries, nil
}

// HasApplied reports whether the store has received all of the given names, apart from void ones.
func (t *Tx) HasApplied(names segment.Lengths) bool {
	for id, n := range names {
		if !t.isVoid(id) && applied(t.segment(t.knownNumber(id))) < n {
			return false
		}
	}
	return true
}

// HasOnly reports whether the store has received no more than the given names and entries.
func (t *Tx) HasOnly(names segment.Lengths, entries []facts.Entry) bool {
	for _, s := range t.eachSegment {
		isLast := func(e facts.Entry) bool { return e.Name == segment.Name{Segment: s.ID, N: applied(s)} }
		if applied(s) > names[s.ID] && !t.isVoid(s.ID) && !slices.ContainsFunc(entries, isLast) {
			return false
		}
	}
	return true
}

// tail returns the first entries of a segment that are not among the given names: all of them, or at least limit.
func (t *Tx) tail(number uint32, have segment.Lengths, limit int) (tail []facts.Entry) {
	s := t.segment(number)
	sent := have[s.ID]
	for after := sent; after < s.Length && len(tail) < limit && !t.Failed(); {
		page := t.entriesAfter(rows.LogName{Segment: number, N: after}, number+1, limit)
		after = s.Length
		if len(page) == limit {
			after = page[limit-1].local.N
		}
		tail = slices.Grow(tail, len(page))
		for _, e := range page {
			isAboutVoidItem := !e.Target.IsZero() && t.isVoid(e.Item.Segment)
			if e.StandIn || isAboutVoidItem {
				continue
			}
			if e.Op == facts.Read && !e.Previous.IsZero() && !e.PreviousCID.Defined() {
				e.PreviousCID = t.loadAd(e.Previous).CID() // the recipient may have to continue the walk
			}
			tail, sent = append(tail, e.Entry), e.local.N
		}
		t.entries = cache[rows.LogName, *entry]{}
	}
	if len(tail) < limit && sent < s.Length {
		tail = append(tail, facts.Entry{Name: segment.Name{Segment: s.ID, N: s.Length}, Time: s.LastTime, Op: facts.Obsolete})
	}
	return tail
}

// Follow takes the entries that an owner's EntriesBeyond has returned for the names in have, which is a result of this store's Lengths. An
// owner adds them to its log, and a holder only applies them. Both ignore those that they already have, and those of void segments. Only
// Receive or a copy gives the store the postings of their items.
//
// It fails with engine.ErrConflict if the store no longer has all of those names, because it has since copied items or become an owner.
func (t *Tx) Follow(have segment.Lengths, entries []facts.Entry) error {
	if t.Head.Purging {
		return ErrBusy
	}
	if !t.HasApplied(have) {
		return fmt.Errorf("the store needs earlier entries: %w", engine.ErrConflict)
	}
	for i := range entries {
		e := entries[i]
		if err := checkEntry(&e); err != nil {
			return fmt.Errorf("entry %s: %w", e.Name, err)
		}
		if t.isVoid(e.Name.Segment) {
			continue
		}
		switch number := t.numberOf(e.Name.Segment); {
		case e.Name.N <= applied(t.segment(number)):
		case t.Head.IsHolder:
			t.hold(number, &e)
		default:
			t.append(number, rows.LogEntry{Entry: e})
		}
	}
	return nil
}

// checkEntry returns rows.ErrInvalid unless an entry has the fields that its op requires, and they fit in a row.
func checkEntry(e *facts.Entry) error {
	isComplete := e.Op < facts.NumOps && !e.Name.IsZero() && e.Time >= e.Name.Segment.Born
	switch e.Op {
	case facts.Read, facts.Stored:
		isComplete = isComplete && !e.Ad.IsZero() && e.Ad != e.Previous && e.Position.Seen > 0
	case facts.Waived, facts.Requeued, facts.Inherited:
		isComplete = isComplete && !e.Ad.IsZero()
	case facts.Killed:
		isComplete = isComplete && !e.Item.IsZero()
	case facts.Adopted:
		isComplete = isComplete && !e.Item.IsZero() && !e.Ad.IsZero()
	case facts.Registered:
		isComplete = isComplete && e.Provider != nil
	case facts.Extended:
		isComplete = isComplete && e.Extension != nil
	}
	if !isComplete {
		return fmt.Errorf("a field of %s is missing: %w", e.Op, rows.ErrInvalid)
	}
	decoded := rows.LogEntry{Entry: facts.Entry{Name: e.Name}}
	if err := rows.DecodeLogEntry(&decoded, rows.Encode(&rows.LogEntry{Entry: *e})); err != nil {
		return fmt.Errorf("a field of %s exceeds its limit: %w", e.Op, rows.ErrInvalid)
	}
	return nil
}

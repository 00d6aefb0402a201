package factlog

import (
	"cmp"
	"fmt"
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file has the changes to a log with rows.LogHead.IsUnnamed, which package convert makes. All other changes fail with ErrBusy.

// ErrNamed means that a log is not waiting for the names of its migrated items.
var ErrNamed = fmt.Errorf("the publisher has no unnamed items: %w", engine.ErrConflict)

// UpdateUnnamed is like UpdateIn, for a log that is waiting for names. It returns ErrNamed for any other.
func (c *Store) UpdateUnnamed(st *state.Tx, publisher peer.ID, fn func(*Tx) error) error {
	if l := c.logs[publisher]; l == nil || !l.head.IsUnnamed {
		return ErrNamed
	}
	return c.updateIn(st, publisher, fn)
}

// SegmentBytes returns the size at which the store seals a segment.
func (c *Store) SegmentBytes() uint64 {
	return cmp.Or(c.s.Config.SegmentBytes, c.segmentBytes.Load(), defaultSegmentBytes)
}

// StoredBytes returns how much a number of items, with the given total of multihashes, add to that size.
func StoredBytes(items, multihashes uint64) uint64 { return items*itemBytes + multihashes*postingBytes }

// AppendItem adds a Stored entry that already has a name and a time, and whose postings the store has under a record ID. It returns
// engine.ErrConflict unless the entry directly follows those that the store has of its segment.
func (t *Tx) AppendItem(e facts.Entry, record uint64) error {
	if err := checkEntry(&e); err != nil {
		return err
	}
	if t.isVoid(e.Name.Segment) {
		return fmt.Errorf("the segment is void: %w", rows.ErrInvalid)
	}
	number := t.numberOf(e.Name.Segment)
	s := t.changeSegment(number)
	if e.Name.N != s.Length+1 || e.Time <= s.LastTime {
		return fmt.Errorf("it does not follow entry %d of its segment: %w", s.Length, engine.ErrConflict)
	}
	s.Have = e.Name.N
	s.Local.Add(e.Name.N)
	s.Multihashes += e.Multihashes
	t.append(number, rows.LogEntry{Entry: e, Record: record})
	return nil
}

// DropInherited deletes the Inherited entries among the next entries of the log, which leaves holes like other obsolete entries. The
// caller must know that another ledger says the same. after and the results are as in WaivedAfter.
func (t *Tx) DropInherited(after rows.LogName) (next rows.LogName, more bool) {
	entries := t.entriesAfter(after, math.MaxUint32, t.StepSize())
	for _, e := range entries {
		next = e.local
		if e.Op == facts.Inherited {
			t.unlist(e)
			e.deleted = true
		}
	}
	return next, len(entries) == t.StepSize()
}

// Clock returns the latest time in the log.
func (t *Tx) Clock() segment.Time { return t.clock }

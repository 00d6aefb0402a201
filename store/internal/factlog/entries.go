package factlog

import (
	"bytes"
	"fmt"
	"math"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// entry is a row of the log that a transaction has loaded or added.
type entry struct {
	rows.LogEntry
	local   rows.LogName
	stored  []byte // the row's value on disk, or nil
	deleted bool
	counted bool // rows.Segment.Live includes it
}

// entry returns the row with the given name, or nil if there is none.
func (t *Tx) entry(name rows.LogName) *entry {
	e := t.entries.byKey[name]
	if e == nil {
		value := t.read(rows.EntryKey(t.log.number, name))
		if value == nil {
			return nil
		}
		e = t.decodeEntry(name, value)
	}
	if e.deleted {
		return nil
	}
	return e
}

// indexedEntry is like entry, for a name that an index has. It never returns nil.
func (t *Tx) indexedEntry(name rows.LogName) *entry {
	e := t.entry(name)
	if e == nil {
		t.corrupt("entry %s is in an index, but not in the log", t.nameOf(name))
		return &entry{local: name}
	}
	return e
}

func (t *Tx) decodeEntry(name rows.LogName, value []byte) *entry {
	e := &entry{local: name, stored: value}
	e.Name = t.nameOf(name)
	if err := rows.DecodeLogEntry(&e.LogEntry, value); err != nil {
		t.Fail(fmt.Errorf("entry %s: %w", e.Name, err))
		e.LogEntry = rows.LogEntry{}
	}
	if !e.Target.IsZero() {
		e.Item = t.nameOf(e.Target)
	}
	e.counted = e.IsItem()
	t.entries.add(name, e)
	return e
}

// putEntry adds a row, or replaces one that the transaction has loaded.
func (t *Tx) putEntry(name rows.LogName, w rows.LogEntry) *entry {
	e := t.entries.byKey[name]
	if e == nil {
		e = &entry{local: name}
		t.entries.add(name, e)
	}
	e.LogEntry, e.deleted = w, false
	return e
}

// entriesAfter returns up to limit rows that follow a name in the order of their keys, and precede the segment with the number end. It
// does not see the rows that the transaction has added.
func (t *Tx) entriesAfter(after rows.LogName, end uint32, limit int) (entries []*entry) {
	first := append(rows.EntryKey(t.log.number, after), 0)
	t.Fail(engine.Scan(t.reader, first, rows.EntryKey(t.log.number, rows.LogName{Segment: end}), func(k, v []byte) error {
		key, err := rows.ParseLogKey(k)
		if err != nil {
			return err
		}
		e := t.entries.byKey[key.Name]
		if e == nil {
			e = t.decodeEntry(key.Name, bytes.Clone(v))
		}
		entries = append(entries, e)
		if len(entries) == limit {
			return engine.ErrStop
		}
		return nil
	}))
	return entries
}

// WaivedAfter returns the waived advertisements among the next entries of the log. The first call must pass the zero name, and each
// further call the result next of the preceding one, until more is false.
func (t *Tx) WaivedAfter(after rows.LogName) (waived []*Ad, next rows.LogName, more bool) {
	entries := t.entriesAfter(after, math.MaxUint32, t.StepSize())
	for _, e := range entries {
		next = e.local
		if e.IsWaiver() && t.Ad(e.Ad).Waiver == &e.Entry {
			waived = append(waived, t.Ad(e.Ad))
		}
	}
	return waived, next, len(entries) == t.StepSize()
}

package factlog

// This file looks up items by their names, for a reader that compares its log with what the members have.

import (
	"fmt"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// ItemState is what the entries of a log say about a name.
type ItemState uint8

const (
	// ItemUnknown means that no entry mentions the item.
	ItemUnknown ItemState = iota
	// ItemAlive means that the log has its Stored or Adopted entry, and no Killed entry.
	ItemAlive
	// ItemKilled means that some reader has killed it. The Killed entry may not have arrived, and may even be lost.
	ItemKilled
	// ItemVoid means that its segment is void.
	ItemVoid
)

// StateOf returns what the log says about an item. It disregards what the store knows only from a copy.
func (t *Tx) StateOf(item segment.Name) ItemState {
	name := rows.LogName{Segment: t.knownNumber(item.Segment), N: item.N}
	switch e := t.entry(name); {
	case t.isVoid(item.Segment):
		return ItemVoid
	case e != nil && !e.IsCopied && e.IsItem():
		return ItemAlive
	case e != nil && !e.IsCopied, item.N <= t.segment(name.Segment).Length:
		return ItemKilled
	}
	return ItemUnknown
}

// LiveItemsAfter returns the live items among the next StepSize rows of a segment. next is the argument after for the following rows, or
// 0 if there are none.
func (t *Tx) LiveItemsAfter(id segment.ID, after uint32) (items []*facts.Entry, next uint32) {
	number := t.knownNumber(id)
	if number == 0 || t.isVoid(id) {
		return nil, 0
	}
	entries := t.entriesAfter(rows.LogName{Segment: number, N: after}, number+1, t.StepSize())
	for _, e := range entries {
		if e.IsItem() && !e.deleted {
			items = append(items, &e.Entry)
		}
	}
	if len(entries) == t.StepSize() {
		next = entries[len(entries)-1].local.N
	}
	return items, next
}

// DuplicatedAfter returns up to StepSize of the advertisements that had several items when the transaction started, in the order of their
// IDs. Unlike a queue, that list includes advertisements that no walk has read.
func (t *Tx) DuplicatedAfter(after facts.AdID) (ads []*Ad) {
	first := append(rows.AdListKey(rows.PrefixDuplicated, t.log.number, after), 0)
	t.Fail(engine.Scan(t.reader, first, rows.KeyEnd(rows.LogKey(rows.PrefixDuplicated, t.log.number)), func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		ads = append(ads, t.Ad(key.Ad))
		if err == nil && len(ads) == t.StepSize() {
			return engine.ErrStop
		}
		return err
	}))
	return ads
}

// NoteLastLive lowers the number that reports give as segment.Holding.Live. The caller must have found no live item above it.
func (t *Tx) NoteLastLive(id segment.ID, last uint32) {
	if number := t.knownNumber(id); t.segment(number).Live.Last > last {
		t.changeSegment(number).Live.Last = last
	}
}

// HasSubject reports whether the log has the given Registered or Extended entry, or a newer one of the same subject.
func (t *Tx) HasSubject(e *facts.Entry) bool {
	current := t.subject(t.subjectKeyOf(e))
	return t.isVoid(e.Name.Segment) || current != nil && !current.StandIn && current.Compare(e) >= 0
}

// CheckPage returns rows.ErrInvalid unless the items and subjects of another member's page are well-formed.
func (c *Store) CheckPage(page *facts.ItemPage) error {
	last := page.After
	for i := range page.Items {
		item := &page.Items[i]
		e := item.Stored
		if e.Op != facts.Stored || e.Name.Segment != page.Segment || e.Name.N <= last || e.Name.N > page.Through {
			return fmt.Errorf("item %s is out of place: %w", e.Name, rows.ErrInvalid)
		}
		if e.Body != nil || e.Context != c.s.KeySecret.ContextKey(item.Body.Provider, item.Body.ContextID) {
			return fmt.Errorf("item %s does not match its context; the members may have different secrets: %w", e.Name, rows.ErrInvalid)
		}
		e.Body, last = &item.Body, e.Name.N
		if err := checkEntry(&e); err != nil {
			return fmt.Errorf("item %s: %w", e.Name, err)
		}
	}
	return checkSubjects(page.Subjects)
}

func checkSubjects(subjects []facts.Entry) error {
	for i := range subjects {
		e := &subjects[i]
		if !isSubject(e.Op) {
			return fmt.Errorf("entry %s has no subject: %w", e.Name, rows.ErrInvalid)
		}
		if err := checkEntry(e); err != nil {
			return fmt.Errorf("entry %s: %w", e.Name, err)
		}
	}
	return nil
}

package factlog

import (
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// append adds an entry at the end of a segment, and applies it.
func (t *Tx) append(number uint32, w rows.LogEntry) {
	s := t.changeSegment(number)
	s.Length, s.LastTime = w.Name.N, w.Time
	t.clock = max(t.clock, w.Time)

	name := rows.LogName{Segment: number, N: w.Name.N}
	switch w.Op {
	case facts.Obsolete:
		return
	case facts.Killed, facts.Adopted:
		if t.isVoid(w.Item.Segment) {
			return
		}
		w.Target = rows.LogName{Segment: t.numberOf(w.Item.Segment), N: w.Item.N}
	case facts.Stored, facts.Registered, facts.Extended:
		if number == t.open {
			break // nothing can have referred to it yet
		}
		if standIn := t.entry(name); standIn != nil {
			t.replaceStandIn(standIn, w)
			return
		}
	}
	t.apply(t.putEntry(name, w))
}

// replaceStandIn adds an entry whose item or subject the store already knows.
func (t *Tx) replaceStandIn(standIn *entry, w rows.LogEntry) {
	w.Dead, w.Record = standIn.Dead, standIn.Record
	if standIn.IsItem() {
		t.Ad(standIn.Ad) // the advertisement must know the item's old place before the row changes
	}
	t.apply(t.putEntry(standIn.local, w))
}

// apply updates the tables for an entry. It is idempotent, and the order of entries does not matter.
func (t *Tx) apply(e *entry) {
	switch e.Op {
	case facts.Read:
		t.applyRead(e)
	case facts.Stored:
		t.noteLedger(&e.Entry)
		if !e.Dead {
			t.list(e)
		}
		t.describe(e)
	case facts.Described:
		t.describe(e)
	case facts.Killed:
		t.applyKilled(e.Target)
	case facts.Adopted:
		t.noteLedger(&e.Entry)
		t.applyAdopted(e)
	case facts.Reset:
		t.applyReset(e)
	case facts.Waived, facts.Requeued:
		t.list(e)
	case facts.Inherited:
		t.noteLedger(&e.Entry)
		t.list(e)
	case facts.Registered, facts.Extended:
		t.applySubject(e)
	}
}

// list adds an entry to the index of its advertisement.
func (t *Tx) list(e *entry) *Ad {
	a := t.Ad(e.Ad)
	if !slices.Contains(a.entries, e) {
		a.entries = append(a.entries, e)
	}
	t.refresh(a)
	return a
}

func (t *Tx) applyRead(e *entry) {
	if e.Kind.HasContext() {
		t.Head.HasSynthetic = t.Head.HasSynthetic || e.Ad.IsSynthetic()
		// The advertisement may displace the newest one of its context, whose payload is then no longer needed.
		if newest := t.Context(e.Context).Newest(); !newest.IsZero() {
			t.Ad(newest)
		}
	}
	a := t.list(e)
	if !a.Read || a.Previous.IsZero() {
		return
	}
	previous := t.Ad(a.Previous)
	if link := a.Position.Previous(); previous.row.Link.IsZero() || link.Before(previous.row.Link) {
		previous.row.Link = link
	}
	if e.PreviousCID.Defined() {
		previous.row.LinkCID = e.PreviousCID
	}
	t.refresh(previous)
}

func (t *Tx) applyKilled(target rows.LogName) {
	s := t.segment(target.Segment)
	if t.isVoid(s.ID) {
		return
	}
	isAhead := target.N > s.Length // the item's Stored entry has not arrived
	item := t.entry(target)
	if item == nil && isAhead {
		stored := facts.Entry{Name: t.nameOf(target), Op: facts.Stored}
		t.putEntry(target, rows.LogEntry{Entry: stored, StandIn: true, Dead: true})
	}
	if item == nil || !item.IsItem() {
		return
	}
	t.removeItem(item)
	item.deleted = item.deleted && !isAhead
}

// removeItem removes a live item from lookups and from the tables. Its row stays only if it is the description of its context.
func (t *Tx) removeItem(item *entry) {
	t.unlist(item)
	t.dropPostings(item)
	item.Dead, item.IsCopied = true, false
	item.deleted = t.Context(item.Context).row.Description != item.local
}

// unlist removes an entry from the index of its advertisement.
func (t *Tx) unlist(e *entry) {
	a := t.Ad(e.Ad)
	a.entries = slices.DeleteFunc(a.entries, func(listed *entry) bool { return listed == e })
	t.refresh(a)
}

// dropPostings removes an item from lookups, if this store has its postings.
func (t *Tx) dropPostings(item *entry) {
	if item.Record == 0 {
		return
	}
	t.Fail(records.DropItem(t.Rows, t.publisher, item.Record))
	item.Record = 0
	s := t.changeSegment(item.local.Segment)
	s.Local.Remove()
	s.Multihashes -= item.Multihashes
}

func (t *Tx) applyAdopted(e *entry) {
	s := t.segment(e.Target.Segment)
	if t.isVoid(s.ID) {
		return
	}
	item := t.entry(e.Target)
	if item == nil && e.Target.N > s.Length { // within the length, a missing row means that the item has been killed
		stored := facts.Entry{
			Name: t.nameOf(e.Target), Time: e.StoredAt, Op: facts.Stored,
			Ad: e.Ad, Context: e.Context, Position: e.Position, Multihashes: e.Multihashes, Migrated: e.Migrated,
		}
		item = t.putEntry(e.Target, rows.LogEntry{Entry: stored, StandIn: true})
	}
	if item != nil && item.IsItem() {
		item.IsCopied = false
		t.list(item)
	}
}

// applyReset voids the earlier walks without visiting their advertisements. Each notices when it is loaded next; see Tx.refresh.
func (t *Tx) applyReset(e *entry) {
	cancels := !e.KeepsWaivers && e.Time > t.Head.Cancelled
	if e.Time <= t.Head.Reset && !cancels {
		return
	}
	if cancels {
		t.Head.Cancelled = e.Time
	}
	if e.Time <= t.Head.Reset {
		t.replayAfter(0) // the newer Reset has kept the waivers, and any of them may have entered a queue since
		return
	}

	// No entry leads to the row of an unread advertisement once its successor is void. Loading it now deletes it.
	t.Queue(rows.Unread, Page{Limit: maxResetLinks})
	t.loadUploads()
	t.Head.Reset, t.Head.Ads, t.Head.HasSynthetic = e.Time, 0, false
	t.Head.Reading.Awaited = facts.AdID{}
	t.Head.Queued = [rows.NumQueues]uint64{}
	t.Head.Reading.NeedsHead, t.Head.Reading.InheritedHeight = true, 0
	t.Fail(t.Rows.DeletePrefix(rows.LogKey(rows.PrefixQueue, t.log.number)))
	for _, a := range t.ads.all {
		t.refresh(a)
	}
	t.replayAfter(e.Time) // if the entry arrives late, the log has newer walks, which need their links and their places in the queues
}

// loadUploads loads the advertisements that have unfinished uploads, so that a Reset discards their postings. Nothing else would, if no
// walk reaches them again.
func (t *Tx) loadUploads() {
	t.Fail(engine.ScanPrefix(t.reader, rows.LogKey(rows.PrefixUpload, t.log.number), func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		t.Ad(key.Ad)
		return err
	}))
}

// replayAfter makes the upkeep apply the segments again that have entries after the given time.
func (t *Tx) replayAfter(after segment.Time) {
	for _, number := range t.segmentNumbers() {
		if t.segment(number).LastTime > after {
			t.startReplay(number)
		}
	}
}

// maxResetLinks exceeds the number of gaps that a reader tolerates in one chain.
const maxResetLinks = 4096

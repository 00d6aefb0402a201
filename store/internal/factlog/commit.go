package factlog

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Flush brings the queues up to date with the transaction's changes. Another call has no effect unless there are further changes, so the
// caller can base decisions on the result.
func (t *Tx) Flush() {
	for loaded := -1; loaded != len(t.contexts.all); { // finding the queue of an advertisement can load its context
		loaded = len(t.contexts.all)
		t.flushLoaded()
	}
}

func (t *Tx) flushLoaded() {
	for i := 0; i < len(t.contexts.all); i++ { // the list can grow
		c := t.contexts.all[i]
		t.moved += c.settle(t.StepSize() - t.moved)
		// The newest advertisement is queued for as long as the context is outdated and its body is missing.
		mayChangeQueue := t.Head.Queued[rows.Unread] > 0 || !c.Outdated().IsZero()
		if mayChangeQueue && !c.Newest().IsZero() {
			t.Ad(c.Newest())
		}
	}
	for _, a := range t.ads.all {
		t.requeue(a)
	}
}

// commit derives the queues and the dirty contexts from the transaction's changes, and writes the rows that differ from those on disk.
func (t *Tx) commit() error {
	t.Flush()
	for _, c := range t.contexts.all {
		t.markDirty(c)
	}
	trimmer := trimmer{t: t}
	for _, a := range t.ads.all {
		trimmer.trim(a)
		t.writeAd(a)
	}
	for _, c := range t.contexts.all {
		key := rows.ContextRowKey(rows.PrefixMembers, t.log.number, c.Key)
		t.writeRow(key, c.stored, &c.row, c.row != rows.ContextIndex{})
	}
	for _, e := range t.entries.all {
		t.countLive(e)
		t.writeRow(rows.EntryKey(t.log.number, e.local), e.stored, &e.LogEntry, !e.deleted)
	}
	t.checkChanges()
	t.writeSummary()
	return t.err
}

// countLive updates the number of live items in an entry's segment.
func (t *Tx) countLive(e *entry) {
	isLive := e.IsItem() && !e.deleted
	if isLive == e.counted || t.isVoid(t.segment(e.local.Segment).ID) { // a deleted segment is void, even after a Release has ended
		return
	}
	s := t.changeSegment(e.local.Segment)
	if isLive {
		s.Live.Add(e.local.N)
		s.LiveDigest += fingerprint(e.Ad)
	} else {
		s.Live.Remove()
		s.LiveDigest -= fingerprint(e.Ad)
	}
	if s.IsDigestUnknown {
		s.LiveDigest = 0
	}
}

// fingerprint returns an item's part of rows.Segment.LiveDigest. The IDs are keyed hashes, so a publisher cannot construct equal sums.
func fingerprint(ad facts.AdID) uint64 { return binary.BigEndian.Uint64(ad[len(ad)-8:]) }

func (t *Tx) markDirty(c *Context) {
	dirty := c.NeedsWork()
	if dirty == c.row.Dirty {
		return
	}
	c.row.Dirty = dirty
	adjust(&t.Head.Dirty, dirty)
	t.Fail(t.Rows.SetOrDelete(rows.ContextRowKey(rows.PrefixDirty, t.log.number, c.Key), dirty, nil))
}

func (t *Tx) writeAd(a *Ad) {
	w := &a.row
	if !a.isWanted() && !a.IsLost() {
		a.SetRefilling(false)
	}
	if w.Queue != rows.Unstored {
		t.discardUpload(w)
	}
	if hasUpload := w.Upload.Record != 0; hasUpload != a.hadUpload {
		t.Fail(t.Rows.SetOrDelete(rows.AdListKey(rows.PrefixUpload, t.log.number, a.ID), hasUpload, nil))
	}
	if hasDuplicates := len(a.Items) > 1; hasDuplicates != a.hadDuplicates {
		t.Fail(t.Rows.SetOrDelete(rows.AdListKey(rows.PrefixDuplicated, t.log.number, a.ID), hasDuplicates, nil))
	}
	if w.Link.IsZero() {
		w.LinkCID = cid.Undef
	}
	w.Entries = w.Entries[:0]
	for _, e := range a.entries {
		w.Entries = append(w.Entries, e.local)
	}
	t.writeRow(rows.AdKey(t.log.number, a.ID), a.stored, w, len(w.Entries) > 0 || !w.Link.IsZero())
}

// discardUpload ends an unfinished attempt to store an addition. The postings of a refill stay, because they belong to an item.
func (t *Tx) discardUpload(w *rows.AdIndex) {
	if w.Upload.Record != 0 && !w.Upload.IsRefill && !t.readOnly {
		t.Fail(records.DiscardPostings(t.Rows, w.Upload.Record, w.Upload.Multihashes))
	}
	w.Upload = rows.Upload{}
}

// writeRow makes a row exist or not, unless stored shows that it is already as it should be.
func (t *Tx) writeRow(key, stored []byte, w rows.Row, exists bool) {
	if !exists {
		if stored != nil {
			t.Fail(t.Rows.Delete(key))
		}
		return
	}
	if value := t.store.encoder.Encode(w); !bytes.Equal(value, stored) {
		t.Fail(t.Rows.Set(key, value))
	}
}

// writeSummary writes the head and the changed segments, and updates their copies in memory once the transaction is committed.
func (t *Tx) writeSummary() {
	l := t.log
	if t.Head != l.head {
		t.Fail(t.Rows.Set(rows.LogKey(rows.PrefixHead, l.number), t.store.encoder.Encode(&t.Head)))
	}
	needsUpkeep := t.Head.Purging || t.Head.IsShedding
	for number, s := range t.segments {
		if s == nil {
			t.Fail(t.Rows.Delete(rows.SegmentKey(l.number, number)))
			continue
		}
		t.Fail(t.Rows.Set(rows.SegmentKey(l.number, number), t.store.encoder.Encode(s)))
		needsUpkeep = needsUpkeep || s.IsReplaying || s.IsDropping
	}
	if t.Head == (rows.LogHead{}) {
		return // the publisher still has no log
	}
	if !slices.Contains(t.Rows.Peers, t.publisher) {
		t.Rows.Peers = append(t.Rows.Peers, t.publisher)
	}
	t.Rows.After(func() { t.publish(needsUpkeep) })
}

// publish updates the in-memory state. needsUpkeep is true if the transaction has left work for the upkeep.
func (t *Tx) publish(needsUpkeep bool) {
	l, c := t.log, t.store
	l.head, l.clock, l.open = t.Head, t.clock, t.open
	l.changes.note(c.s.LastBatch(), t.segments)
	for number, s := range t.segments {
		if s != nil {
			l.setSegment(number, *s)
			continue
		}
		delete(l.numbers, l.segments[number].ID)
		delete(l.segments, number)
	}
	c.logs[t.publisher] = l
	if l.head.Refill {
		c.hasNoRefills.Store(false)
	}
	switch {
	case needsUpkeep:
		c.behind[t.publisher] = true
		c.Upkeep.Soon()
	case c.behind[t.publisher] && !l.needsUpkeep():
		delete(c.behind, t.publisher)
	}
}

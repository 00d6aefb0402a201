package factlog

import (
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file states the invariants of a log's rows. Each transaction checks those that need no further reads, for the rows that it has
// touched. A Checker checks all of them.

// Prefixes lists the kinds of row that a Checker checks.
var Prefixes = []byte{
	rows.PrefixEntry, rows.PrefixHead, rows.PrefixSegment, rows.PrefixAd, rows.PrefixMembers, rows.PrefixMember, rows.PrefixDirty,
	rows.PrefixQueue, rows.PrefixUpload, rows.PrefixDuplicated, rows.PrefixSubject, rows.PrefixReserved, rows.PrefixArrival,
}

// checkChanges makes the transaction fail if it would write rows that violate an invariant.
func (t *Tx) checkChanges() {
	for _, c := range t.contexts.all {
		t.checkEnds(c)
	}
	for _, a := range t.ads.all {
		t.checkPlaces(a)
	}
	for _, s := range t.segments {
		if s != nil && !t.isVoid(s.ID) && !hasConsistentCounters(s) {
			t.corrupt("the counters of segment %s contradict each other: %+v", s.ID, *s)
		}
	}
}

func hasConsistentCounters(s *rows.Segment) bool {
	isPromised := s.Local.Last <= s.Have || s.IsDropping
	return isPromised && s.Local.N <= s.Live.N && s.Live.N <= s.Live.Last && (s.Length == 0 || s.Followed == 0)
}

// checkEnds checks that the two ends of each class fit its count.
func (t *Tx) checkEnds(c *Context) {
	for class, members := range c.row.Classes {
		order := members.First.Compare(members.Last)
		if (members.Count == 0) != members.First.Name.IsZero() || (members.Count > 1) != (order < 0) || order > 0 {
			t.corrupt("class %d of context %s has the ends %+v", class, c.Key, members)
		}
	}
}

// checkPlaces checks that an advertisement's entries concern it, and that it is within the ends of its classes.
func (t *Tx) checkPlaces(a *Ad) {
	for _, e := range a.entries {
		if e.Ad != a.ID || e.deleted || !isListed(e) {
			t.corrupt("advertisement %s lists the entry %s, which is a %s of %s", a.ID, e.Name, e.Op, e.Ad)
		}
	}
	for _, p := range a.places {
		members := t.Context(p.context).row.Classes[p.class]
		if p.member.Compare(members.First) < 0 || p.member.Compare(members.Last) > 0 {
			t.corrupt("advertisement %s is outside class %d of context %s", a.ID, p.class, p.context)
		}
	}
}

// isListed reports whether an entry belongs in the index of its advertisement.
func isListed(e *entry) bool {
	return e.IsItem() || e.Op == facts.Read || e.Op == facts.Waived || e.Op == facts.Requeued || e.Op == facts.Inherited
}

// Checker checks the rows of logs in a snapshot. Its memory use does not depend on the number of entries.
type Checker struct {
	store  *Store
	reader engine.Reader
	logs   map[uint32]*log
}

// NewChecker returns a Checker for a snapshot of a store's rows.
func NewChecker(s *state.State, snapshot engine.Reader) *Checker {
	return &Checker{store: &Store{s: s}, reader: snapshot, logs: make(map[uint32]*log)}
}

// CheckRow returns an error if a row with one of the Prefixes is malformed, or disagrees with the rows that it refers to.
func (c *Checker) CheckRow(k, v []byte) error {
	if k[0] == rows.PrefixArrival {
		return checkArrival(c.reader, k, v)
	}
	key, err := rows.ParseLogKey(k)
	if err != nil {
		return err
	}
	l := c.logs[key.Publisher]
	if l == nil {
		if l, err = loadLog(c.reader, key.Publisher); err != nil {
			return err
		}
		c.logs[key.Publisher] = l
	}
	return c.store.newTx(c.reader, "", l).inspect(func(t *Tx) { t.checkRow(k, key) })
}

func (t *Tx) checkRow(k []byte, key rows.LogKeyParts) {
	switch k[0] {
	case rows.PrefixHead:
		t.checkHead()
	case rows.PrefixSegment:
		t.checkSegment(key.Name.Segment)
	case rows.PrefixEntry:
		t.checkEntry(key.Name)
	case rows.PrefixAd:
		t.checkAd(key.Ad)
	case rows.PrefixMembers:
		t.checkContext(t.Context(key.Context))
	case rows.PrefixMember:
		t.checkMember(place{key.Context, key.Class, rows.Member{Position: key.Position, Name: key.Name}})
	case rows.PrefixDirty:
		t.require(t.Context(key.Context).row.Dirty, "the context is not marked as dirty")
	case rows.PrefixQueue:
		a := t.loadAd(key.Ad)
		t.require(a.row.Reset == t.Head.Reset && a.queued == queuePlace{key.Queue, key.Position}, "the advertisement is not queued here")
	case rows.PrefixUpload:
		t.require(t.loadAd(key.Ad).hadUpload, "the advertisement has no upload")
	case rows.PrefixDuplicated:
		t.require(t.loadAd(key.Ad).hadDuplicates, "the advertisement has no duplicates")
	case rows.PrefixReserved:
		t.checkReservation(key.Name)
	case rows.PrefixSubject:
		e := t.subject(k)
		t.require(e != nil && e.Op == key.Op && slices.Equal(t.subjectKeyOf(&e.Entry), k), "the entry has another subject")
	}
}

func (t *Tx) require(condition bool, problem string) {
	if !condition {
		t.corrupt("%s", problem)
	}
}

func (t *Tx) count(prefix []byte) (n uint64) {
	t.Fail(engine.ScanPrefix(t.reader, prefix, func(_, _ []byte) error {
		n++
		return nil
	}))
	return n
}

func (t *Tx) has(key []byte) bool { return t.read(key) != nil }

func (t *Tx) checkHead() {
	for queue := rows.NotQueued + 1; queue < rows.NumQueues; queue++ {
		if n := t.count(rows.QueuePrefix(t.log.number, queue)); n != t.Head.Queued[queue] {
			t.corrupt("queue %d has %d rows, but its stored length is %d", queue, n, t.Head.Queued[queue])
		}
	}
	if n := t.count(rows.LogKey(rows.PrefixDirty, t.log.number)); n != t.Head.Dirty {
		t.corrupt("%d contexts are dirty, but their stored number is %d", n, t.Head.Dirty)
	}
}

func (t *Tx) checkSegment(number uint32) {
	s := t.segment(number)
	t.require(number <= t.Head.LastSegment, "the segment's number was never allocated")
	t.require(t.Head.Purging || !t.isVoid(s.ID), "the segment is void")
	t.require(!t.Head.IsHolder || s.Length == 0, "a holder has a log")
	var live, local rows.ItemCount
	var multihashes, digest uint64
	first, end := rows.LogName{Segment: number}, rows.LogName{Segment: number + 1}
	t.Fail(engine.Scan(t.reader, rows.EntryKey(t.log.number, first), rows.EntryKey(t.log.number, end), func(k, v []byte) error {
		var e rows.LogEntry
		key, err := rows.ParseLogKey(k)
		if err != nil || rows.DecodeLogEntry(&e, v) != nil || !e.IsItem() {
			return nil // CheckRow reports a malformed row when it comes to it
		}
		live.Add(key.Name.N)
		digest += fingerprint(e.Ad)
		if e.Record != 0 {
			local.Add(key.Name.N)
			multihashes += e.Multihashes
		}
		return nil
	}))
	if local.N != s.Local.N || local.Last > s.Local.Last || multihashes != s.Multihashes {
		t.corrupt("the store has the items %+v with %d multihashes, but counts %+v with %d", local, multihashes, s.Local, s.Multihashes)
	}
	isDigestWrong := digest != s.LiveDigest && !s.IsDigestUnknown
	if (live.N != s.Live.N || live.Last > s.Live.Last || isDigestWrong) && !t.isVoid(s.ID) {
		t.corrupt("the segment has the live items %+v with the digest %x, but counts %+v with %x", live, digest, s.Live, s.LiveDigest)
	}
}

func (t *Tx) checkReservation(name rows.LogName) {
	var w rows.Reservation
	readInto(t, rows.ReservationKey(t.log.number, name), &w)
	s := t.segment(name.Segment)
	t.require(s.IsDropping || name.N > s.Have && name.N <= s.Incoming.Through, "no copy includes the reserved item")
	found, err := records.HasItem(t.reader, w.Record)
	t.Fail(err)
	t.require(!found, "a record has the reserved ID")
}

func (t *Tx) checkEntry(name rows.LogName) {
	e, s := t.indexedEntry(name), t.segment(name.Segment)
	t.require(s != rows.Segment{}, "the entry's segment is unknown")
	t.require(e.StandIn || t.Head.IsShedding || name.N <= s.Length && e.Time <= s.LastTime, "the entry is beyond the end of its segment")
	t.require(!e.IsCopied || e.Record != 0 || t.isVoid(s.ID), "the store does not have the copied item")
	t.require(!t.Head.IsHolder || t.Head.IsShedding || e.IsCopied || isSubject(e.Op), "a holder does not need the entry")
	// A copy omits the items that its source knows to be killed, possibly before this log does. Every copy sets the head's clock.
	mayHaveCopied := t.Head.Clock != 0
	if e.IsItem() && name.N <= s.Have && !mayHaveCopied || e.Record != 0 {
		found, err := records.HasItem(t.reader, e.Record)
		t.Fail(err)
		t.require(found && e.IsItem(), "the store promises the item, but no record has it")
	}
	if t.log.needsUpkeep() || t.Failed() {
		return
	}
	switch {
	case isListed(e):
		t.require(slices.Contains(t.loadAd(e.Ad).entries, e), "the entry is not in the index of its advertisement")
	case e.Op == facts.Described, e.Op == facts.Stored && !e.StandIn:
		t.require(t.Context(e.Context).row.Description == name, "the entry is obsolete")
	case isSubject(e.Op):
		t.require(t.subject(t.subjectKeyOf(&e.Entry)) == e, "the entry is obsolete")
	case e.Op == facts.Killed && !t.isVoid(e.Item.Segment):
		item := t.entry(e.Target)
		t.require(item == nil || !item.IsItem(), "the killed item is alive")
	}
}

func (t *Tx) checkAd(id facts.AdID) {
	if t.Head.Purging {
		return // the row may refer to deleted entries
	}
	a := t.loadAd(id)
	t.checkPlaces(a)
	for _, p := range a.places {
		members := t.Context(p.context).row.Classes[p.class]
		isEnd := p.member == members.First || p.member == members.Last
		t.require(isEnd || t.has(rows.MemberKey(t.log.number, p.context, p.class, p.member)), "the context does not list it")
	}
	isInList := func(prefix byte) bool { return t.has(rows.AdListKey(prefix, t.log.number, id)) }
	t.require(!a.hadUpload || isInList(rows.PrefixUpload), "the advertisement is not in the list of uploads")
	t.require(!a.hadDuplicates || isInList(rows.PrefixDuplicated), "the advertisement is not in the list of duplicates")
	if a.row.Reset != t.Head.Reset {
		return // the rest is derived again when the advertisement is loaded
	}
	if q := a.queued; q.queue != rows.NotQueued {
		t.require(t.has(rows.QueueKey(t.log.number, q.queue, q.position, id)), "the advertisement is not in its queue")
	}
	isInItsQueue := a.row.Queue == a.neededWork(false) || a.row.Queue == a.neededWork(true)
	t.require(isInItsQueue || t.log.needsUpkeep(), "the advertisement is in the wrong queue")
	if a.Read && !a.Previous.IsZero() && !t.log.needsUpkeep() {
		previous := t.loadAd(a.Previous)
		isBelow := previous.Read && previous.Position.Before(a.Position)
		isLinked := !previous.row.Link.IsZero() && previous.row.Link.Before(a.Position)
		t.require(previous.row.Reset == t.Head.Reset && (isBelow || isLinked), "nothing leads a walk to the preceding advertisement")
	}
}

func (t *Tx) checkContext(c *Context) {
	t.checkEnds(c)
	for class, members := range c.row.Classes {
		class := rows.Class(class)
		if n := t.count(rows.ClassPrefix(t.log.number, c.Key, class)); n+min(members.Count, 2) != members.Count {
			t.corrupt("class %d has %d members, of which %d have rows", class, members.Count, n)
		}
		if members.Count > 0 {
			t.checkMember(place{c.Key, class, members.First})
			t.checkMember(place{c.Key, class, members.Last})
		}
	}
	if description := c.Description(); description != nil {
		t.require(description.Context == c.Key, "the description is that of another context")
	}
	t.require(c.row.Dirty == t.has(rows.ContextRowKey(rows.PrefixDirty, t.log.number, c.Key)), "the list of dirty contexts disagrees")
	t.require(c.row.Dirty || !c.HasRemovedItem(), "a removal follows an item, but the context is not dirty")
}

func (t *Tx) checkMember(p place) {
	if a := t.loadAd(t.indexedEntry(p.member.Name).Ad); !slices.Contains(a.places, p) {
		t.corrupt("advertisement %s is not a member of class %d", a.ID, p.class)
	}
}

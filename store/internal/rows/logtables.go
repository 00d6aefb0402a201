package rows

import (
	"cmp"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// Queue is a kind of work that an advertisement can need. The values are stored.
type Queue uint8

const (
	// NotQueued means that the advertisement needs no work.
	NotQueued Queue = iota
	// Misplaced has the advertisements that are not below one of their successors.
	Misplaced
	// Unread has the advertisements that are to be fetched: those at which walks have stopped, those that are to be verified again, and
	// those whose payload has been dropped but is needed after all.
	Unread
	// Unstored has the additions whose multihashes are to be fetched.
	Unstored
	// Refused has the rejected advertisements. They need no work until an operator or the policy admits them.
	Refused

	// NumQueues is the number of valid values.
	NumQueues
)

// LogHead is the row that summarizes a publisher's log.
type LogHead struct {
	// Forgotten voids the segments that were born until then. Purging is true until their rows are deleted, which continues after the
	// entry Purged.
	Forgotten segment.Time
	Purging   bool
	Purged    LogName
	// IsReleased is true if Forgotten only serves to delete this store's rows. It is then not reported, and ends with the purge.
	IsReleased bool

	// IsHolder is true if the store keeps no log, but only some of the publisher's items. IsShedding is true until it has deleted the rows
	// that it does not need for those, which continues after the entry Purged.
	IsHolder, IsShedding bool
	// IsLeaving is true if an owner no longer promises to keep the log.
	IsLeaving bool
	// IsUnnamed is true from the conversion of a pool member until its old records have become items. The log accepts no other change.
	IsUnnamed bool
	// Clock is the latest time that the store has learned other than from the last entry of a segment.
	Clock segment.Time

	Reset        segment.Time // the time of the newest Reset entry
	Cancelled    segment.Time // the time of the newest Reset entry that cancels waivers
	Ledgers      Ledgers      // those of the log's Inherited entries and migrated items
	IsConverted  bool         // the log has Inherited entries or migrated items
	HasSynthetic bool         // a Read entry since the last Reset has a synthetic ID and a context
	// Refill is true if the items of this store are to be fetched again when their advertisements are read after a Reset.
	Refill bool

	LastSegment uint32            // the highest segment number so far
	Queued      [NumQueues]uint64 // the lengths of the queues
	Dirty       uint64            // the number of rows under PrefixDirty
	Ads         uint64            // the number of advertisements that have been read since the last Reset

	Reading Reading
}

// Voided returns the time until which the whole pool has forgotten the publisher's segments.
func (w LogHead) Voided() segment.Time {
	if w.IsReleased {
		return 0
	}
	return w.Forgotten
}

// Reading is how far this store has come as the reader of a chain. Unlike the rest of LogHead, it is not derived from entries.
type Reading struct {
	Newest cid.Cid // the newest head that the publisher has served
	// NeedsHead is true if the log has no walk from that head, because of a Reset or a conversion.
	NeedsHead bool
	// NeedsReset is true if segments have survived an expiry. They may have the Read entry of an advertisement, but not its addresses.
	NeedsReset bool
	// Checkpoint is the newest advertisement such that it and all older ones are done. It never moves back, except to another branch.
	Checkpoint     cid.Cid
	CheckpointTime time.Time
	// Awaited is the queued advertisement that keeps Checkpoint from advancing, if it is known. Any change of its place in the queues
	// clears this field.
	Awaited facts.AdID
	// IsContested is true if several walks have offered different addresses or extended providers while a gap was open. The registry is
	// then wrong if one of them turns out to have started at a stale head.
	IsContested bool
	// Height is the number of advertisements up to Checkpoint. It is an estimate if the chain has forked, or while Checkpoint is behind.
	Height uint64
	// InheritedHeight is the part of Height that no walk has read, because it ended at an inherited checkpoint.
	InheritedHeight uint64
	// Forks grows whenever the publisher may have abandoned a branch.
	Forks uint64
	// IsPartial is true if walks end before the start of the chain, because its older part was imported, excluded or skipped.
	IsPartial bool
	// RefillFailed is true if the publisher has not served the entries of an item since LogHead.Refill was last set.
	RefillFailed bool
	// LimitDepth is the number of advertisements, from LimitFrom downwards, that a walk may still read. It is 0 if there is no limit.
	LimitFrom  cid.Cid
	LimitDepth uint64
	// Abandoned has the positions of the latest branches that the publisher has left while work on them was waiting.
	Abandoned [4]Interval
}

// Progress returns the fields that other members get.
func (w *Reading) Progress() facts.Progress {
	return facts.Progress{
		Newest: w.Newest, Checkpoint: w.Checkpoint, CheckpointTime: w.CheckpointTime, Forks: w.Forks,
		Height: w.Height, InheritedHeight: w.InheritedHeight, NeedsHead: w.NeedsHead, IsPartial: w.IsPartial,
	}
}

// SetProgress is the inverse of Progress. It returns ErrInvalid if a CID does not fit in a row.
func (w *Reading) SetProgress(p facts.Progress) error {
	for _, ad := range []cid.Cid{p.Newest, p.Checkpoint} {
		if ad.Defined() && CheckCID("advertisement", ad) != nil {
			return CheckCID("advertisement", ad)
		}
	}
	w.Newest, w.Checkpoint, w.CheckpointTime = p.Newest, p.Checkpoint, p.CheckpointTime
	w.Height, w.InheritedHeight, w.NeedsHead, w.IsPartial = p.Height, p.InheritedHeight, p.NeedsHead, p.IsPartial
	w.Awaited, w.Forks = facts.AdID{}, max(w.Forks, p.Forks)
	return nil
}

// Interval is the positions above After, up to and including Last. The zero value is empty.
type Interval struct{ After, Last facts.Position }

// Contains reports whether a position is in the interval.
func (i Interval) Contains(p facts.Position) bool { return i.After.Before(p) && !i.Last.Before(p) }

func (w *Reading) fields(c *codec) {
	c.flags(&w.NeedsHead, &w.NeedsReset, &w.IsContested, &w.RefillFailed, &w.IsPartial)
	c.cid(&w.Newest)
	c.cid(&w.Checkpoint)
	c.time(&w.CheckpointTime)
	c.hash((*[facts.HashBytes]byte)(&w.Awaited))
	c.uvarint(&w.Height)
	c.uvarint(&w.InheritedHeight)
	c.uvarint(&w.Forks)
	c.cid(&w.LimitFrom)
	c.uvarint(&w.LimitDepth)
	for i := range w.Abandoned {
		c.position(&w.Abandoned[i].After, 0)
		c.position(&w.Abandoned[i].Last, 0)
	}
}

func (w *LogHead) fields(c *codec) {
	c.flags(&w.Purging, &w.Refill, &w.IsConverted, &w.HasSynthetic, &w.IsHolder, &w.IsShedding, &w.IsLeaving, &w.IsReleased)
	c.clock(&w.Clock, 0)
	c.clock(&w.Forgotten, 0)
	w.Purged.fields(c)
	c.clock(&w.Reset, 0)
	c.clock(&w.Cancelled, 0)
	c.flags(&w.IsUnnamed)
	w.Ledgers.fields(c)
	c.uint32(&w.LastSegment)
	for queue := NotQueued + 1; queue < NumQueues; queue++ {
		c.uvarint(&w.Queued[queue])
	}
	c.uvarint(&w.Dirty)
	c.uvarint(&w.Ads)
	w.Reading.fields(c)
}

// AdIndex is the row that lists a log's entries about one advertisement. It also holds what only this store knows about it.
type AdIndex struct {
	// Entries names the advertisement's Read entries, its live items, its newest Waived or Requeued entry, and its Inherited entries.
	Entries []LogName
	// Reset is LogHead.Reset as of the row's last change. A Reset does not rewrite these rows, but empties the queues.
	Reset segment.Time
	Queue Queue
	// Link is the position that a successor gives the advertisement. It is zero once the advertisement has been read at or below it.
	Link    facts.Position
	LinkCID cid.Cid // may be undefined

	Superseded bool // a removal follows this addition or update
	Refill     bool // the multihashes are to be fetched again into an existing item
	Replace    bool // they are to become a new item instead
	Upload     Upload
	Trouble    Trouble
}

// Upload describes the postings of an unfinished attempt to store an addition. The zero value means that there is none.
type Upload struct {
	Record      uint64
	IsRefill    bool   // Record is that of an existing item
	Multihashes uint64 // the number of postings that precede Cursor
	Cursor      string // where the next attempt resumes; opaque to the store
}

func (w *AdIndex) fields(c *codec) {
	hasReset, isQueued, hasLink, hasUpload := w.Reset != 0, w.Queue != NotQueued, !w.Link.IsZero(), w.Upload.Record != 0
	c.flags(&w.Superseded, &w.Refill, &hasReset, &isQueued, &hasLink, &hasUpload, &w.Upload.IsRefill, &w.Replace)
	var base LogName
	for i := range listItems(c, &w.Entries) {
		w.Entries[i].fieldsAfter(c, base)
		base = w.Entries[i]
	}
	if hasReset {
		c.clock(&w.Reset, 0)
	}
	if isQueued {
		c.byte((*byte)(&w.Queue))
		c.require(w.Queue < NumQueues)
	}
	if hasLink {
		c.position(&w.Link, 0)
		c.cid(&w.LinkCID)
	}
	if hasUpload {
		c.uvarint(&w.Upload.Record)
		c.uvarint(&w.Upload.Multihashes)
		text(c, &w.Upload.Cursor, MaxCursorBytes)
	}
	c.require(hasReset == (w.Reset != 0) && isQueued == (w.Queue != NotQueued))
	c.require(hasLink != w.Link.IsZero() && hasUpload == (w.Upload.Record != 0))
	w.Trouble.fields(c)
}

// Class is a kind of member of a context. The values are stored.
type Class uint8

const (
	// Removals has the context's removals.
	Removals Class = iota
	// Current has the additions and updates that no removal follows.
	Current
	// Removed has the other additions and updates.
	Removed
	// Items has the live items.
	Items

	// NumClasses is the number of valid values.
	NumClasses
)

// Member is an advertisement or an item of a context. Name is that of the Read entry that gives the advertisement its position, or that
// of the item.
type Member struct {
	Position facts.Position
	Name     LogName
}

// Compare orders members like their keys, which is oldest first.
func (m Member) Compare(n Member) int {
	return cmp.Or(m.Position.Compare(n.Position), m.Name.Compare(n.Name))
}

// Members summarizes the members of one class. Those between First and Last have rows under PrefixMember. Most contexts have at most two
// members in each class, and so need no such rows.
type Members struct {
	Count       uint64
	First, Last Member // zero if Count is 0, and equal if it is 1
}

// ContextIndex is the row of one context of a log.
type ContextIndex struct {
	Classes [NumClasses]Members
	// Description names the newest Stored or Described entry. That entry is deleted with the context's last item. Description is then
	// zero, and DeletedAt is the entry's time.
	Description LogName
	DeletedAt   segment.Time
	Dirty       bool // the context has a row under PrefixDirty
	// Shown is the description whose metadata the record has, if that is newer than Description. Otherwise it is the zero value.
	Shown ShownDescription
}

// ShownDescription identifies a Stored or Described entry that is not in the log.
type ShownDescription struct {
	Time segment.Time
	Name LogName
}

// contextShape says which fields of a ContextIndex are stored. Most contexts have one addition, and either its item or a removal.
type contextShape struct {
	has, hasSeveral [NumClasses]bool
	isDeleted       bool
	isItemDescribed bool // the description is the newest item
	isItemCurrent   bool // the oldest item has the position of the newest current advertisement
	isUndescribed   bool
	isShown         bool
}

func (w *ContextIndex) shape() (s contextShape) {
	for class, members := range w.Classes {
		s.has[class], s.hasSeveral[class] = members.Count > 0, members.Count > 1
	}
	s.isDeleted = w.DeletedAt != 0
	s.isShown = !w.Shown.Name.IsZero()
	s.isUndescribed = w.Description.IsZero()
	s.isItemDescribed = s.has[Items] && w.Description == w.Classes[Items].Last.Name
	s.isItemCurrent = s.has[Items] && s.has[Current] && w.Classes[Items].First.Position == w.Classes[Current].Last.Position
	return s
}

// fields stores each member relative to the preceding one. These rows are in random order, so block compression does little for them.
func (w *ContextIndex) fields(c *codec) {
	s := w.shape()
	c.flags(&s.has[Removals], &s.has[Current], &s.has[Removed], &s.has[Items],
		&s.isItemDescribed, &s.isItemCurrent, &s.isUndescribed, &s.isShown)
	c.flags(&s.hasSeveral[Removals], &s.hasSeveral[Current], &s.hasSeveral[Removed], &s.hasSeveral[Items], &s.isDeleted, &w.Dirty)

	base := Member{Position: facts.Position{Seen: ledgerEpoch * 1000}}
	member := func(m *Member, hasPosition bool) {
		if hasPosition {
			c.clock(&m.Position.Seen, base.Position.Seen)
			c.offset(&m.Position.Below, base.Position.Below)
		} else if c.reading {
			m.Position = w.Classes[Current].Last.Position
		}
		m.Name.fieldsAfter(c, base.Name)
		base = *m
	}
	for class := range NumClasses {
		if !s.has[class] {
			continue
		}
		members := &w.Classes[class]
		member(&members.First, class != Items || !s.isItemCurrent)
		if s.hasSeveral[class] {
			c.uvarint(&members.Count)
			member(&members.Last, true)
		} else if c.reading {
			members.Count, members.Last = 1, members.First
		}
	}
	if s.isDeleted {
		c.clock(&w.DeletedAt, base.Position.Seen)
	}
	if s.isShown {
		c.clock(&w.Shown.Time, base.Position.Seen)
		w.Shown.Name.fieldsAfter(c, base.Name)
	}
	switch {
	case s.isItemDescribed && c.reading:
		w.Description = w.Classes[Items].Last.Name
	case !s.isItemDescribed && !s.isUndescribed:
		w.Description.fieldsAfter(c, base.Name)
	}
	c.require(s == w.shape())
}

package rows

import (
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// Segment is the row of one segment of a log. Length is 0 at a holder, and if the log knows the segment only from other entries.
type Segment struct {
	ID       segment.ID
	Length   uint32       // the log has the entries up to this number, apart from obsolete ones
	Followed uint32       // a holder has applied the entries up to this number
	LastTime segment.Time // the time of the entry Length or Followed
	// IsReplaying is true if the tables reflect only the rows up to the number Replayed.
	IsReplaying bool
	Replayed    uint32

	// Live counts the live items. Local counts those whose postings the store has, and Multihashes is their total size.
	Live, Local ItemCount
	Multihashes uint64
	// LiveDigest is the sum of the fingerprints of the live items' advertisements. It is 0 if IsDigestUnknown is true, which is so
	// for a row that was written without it.
	LiveDigest      uint64
	IsDigestUnknown bool
	// Have is the number up to which the store has the postings of each item, unless some member has applied its Killed entry.
	Have uint32
	// IsLeaving is true if the store no longer promises to keep the items.
	IsLeaving bool
	// IsDropping is true until the store has deleted the segment's reservations, and its postings of the items above the number Dropped.
	IsDropping bool
	Dropped    uint32
	Drops      uint32 // how often Have has returned to 0
	Incoming   Incoming
}

// ItemCount summarizes a set of the items of a segment.
type ItemCount struct {
	N uint32
	// Last is at least the highest number of an item in the set, and 0 if the set is empty. It does not fall when that item is removed,
	// because finding the preceding one takes a scan.
	Last uint32
}

// Add adds the item with the given number.
func (c *ItemCount) Add(number uint32) {
	c.N++
	c.Last = max(c.Last, number)
}

// Remove removes an item.
func (c *ItemCount) Remove() {
	c.N--
	if c.N == 0 {
		c.Last = 0
	}
}

// CopyStage is the progress of a copy. The values are stored.
type CopyStage uint8

const (
	// NotCopying means that no copy is unfinished.
	NotCopying CopyStage = iota
	// Reserving means that some items may not have a Reservation yet.
	Reserving
	// Loading means that the postings of the reserved items are being loaded.
	Loading
	// Showing means that those postings are durable, and that their items are being added to their records.
	Showing

	numCopyStages
)

// Incoming describes an unfinished copy of the items above Segment.Have. The zero value means that there is none.
type Incoming struct {
	Stage   CopyStage
	Through uint32                // the value that Segment.Have gets
	Loaded  [facts.HashBytes]byte // the postings with lower hashes are durable
}

func (w *Segment) fields(c *codec) {
	isCopying, hasDigest := w.Incoming.Stage != NotCopying, !w.IsDigestUnknown
	c.flags(&w.IsReplaying, &w.IsLeaving, &w.IsDropping, &isCopying, &hasDigest)
	if c.reading {
		w.IsDigestUnknown = !hasDigest
	}
	c.clock(&w.ID.Born, 0)
	c.uvarint(&w.ID.Nonce)
	c.clock(&w.LastTime, w.ID.Born)
	for _, n := range []*uint32{
		&w.Length, &w.Followed, &w.Replayed, &w.Live.N, &w.Live.Last, &w.Local.N, &w.Local.Last, &w.Have, &w.Dropped, &w.Drops,
	} {
		c.uint32(n)
	}
	c.uvarint(&w.Multihashes)
	if hasDigest {
		c.uvarint(&w.LiveDigest)
	}
	if isCopying {
		c.byte((*byte)(&w.Incoming.Stage))
		c.uint32(&w.Incoming.Through)
		c.hash(&w.Incoming.Loaded)
		c.require(w.Incoming.Stage != NotCopying && w.Incoming.Stage < numCopyStages)
	}
}

// Reservation is the row of an item whose postings are being copied. It precedes them, so that they are freed if the copy never ends.
type Reservation struct {
	Record      uint64
	Multihashes uint64
}

func (w *Reservation) fields(c *codec) {
	c.uvarint(&w.Record)
	c.uvarint(&w.Multihashes)
	c.require(w.Record != 0)
}

// Arrival is the row of some consecutive record IDs, whose postings an owner is receiving from the reader. The key has the first ID. Like a
// Reservation, it precedes the postings.
type Arrival struct {
	IDs         uint32
	Multihashes uint64 // of all IDs together
}

func (w *Arrival) fields(c *codec) {
	c.number(&w.IDs)
	c.uvarint(&w.Multihashes)
}

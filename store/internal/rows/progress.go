package rows

import "time"

// Progress is the row that records how much of a publisher's chain is applied.
type Progress struct {
	Mark     AdRef
	MarkTime time.Time
	Above    uint64 // rows under PrefixAbove
	Pending  uint64 // rows under PrefixPending
	Again    uint64 // rows under PrefixAgain
	Scans    uint64 // rows under PrefixScan
	// Height is the number of ads at or below the checkpoint, including ads that previous owners applied. Multihashes is the number of
	// multihashes that committed ads have put into this store.
	Height, Multihashes uint64
	// Epoch is a position that is higher than all positions that were in use when the publisher's progress was last reset. Ledger entries
	// at or below Epoch are ignored.
	Epoch Position
	// LastPeerAtRelease is the highest peer number that had been allocated when the store last released or removed the publisher. It is
	// used to tell whether a provider was deleted after that time: deleting a provider gives it a new peer number, which is then higher
	// than this one. The value is meaningless while Epoch is 0, and older releases reset it to 0.
	LastPeerAtRelease uint64
}

func (*Progress) prefix() byte { return PrefixProgress }

// fields encodes or decodes a Progress. Trailing groups of fields are omitted if all of their values are zero.
func (w *Progress) fields(c *codec) {
	c.cid(&w.Mark.Ad)
	c.cid(&w.Mark.Prev)
	c.pos(&w.Mark.Pos)
	c.require(w.Mark.Ad.Defined() == (w.Mark.Pos != 0))
	c.time(&w.MarkTime)
	c.uvarint(&w.Above)
	c.uvarint(&w.Pending)
	c.uvarint(&w.LastPeerAtRelease)
	if !c.hasOptional(w.unsettled() || w.counted()) {
		return
	}
	c.uvarint(&w.Again)
	c.uvarint(&w.Scans)
	// Earlier releases expect a lower bound of the positions in the reprocessing queue here. This release does not use the value, and
	// writes the trivial bound 1, or 0 if the queue is empty.
	from := Position(min(w.Again, 1))
	c.pos(&from)
	c.require((w.Again == 0) == (from == 0))
	if !c.hasOptional(w.counted()) {
		c.require(w.unsettled())
		return
	}
	c.uvarint(&w.Height)
	c.uvarint(&w.Multihashes)
	c.pos(&w.Epoch)
	c.require(w.counted())
}

func (w *Progress) unsettled() bool { return w.Again != 0 || w.Scans != 0 }

func (w *Progress) counted() bool { return w.Height != 0 || w.Multihashes != 0 || w.Epoch != 0 }

// Chain reports whether the store knows any part of the publisher's chain.
func (w Progress) Chain() bool {
	return w.Mark.Ad.Defined() || w.Above > 0 || w.Pending > 0 || w.Scans > 0
}

// Passed reports whether the ad at pos no longer needs to be applied. That is the case if the ad is at or below the checkpoint, or
// predates a reset of the publisher's progress.
func (w Progress) Passed(pos Position) bool { return pos <= max(w.Mark.Pos, w.Epoch) }

// Counted lists the key prefixes for which Progress has a row counter.
var Counted = []byte{PrefixAbove, PrefixPending, PrefixAgain, PrefixScan}

// Count returns a pointer to the counter of the publisher's rows with the given prefix. The prefix must be listed in
// Counted.
func (w *Progress) Count(prefix byte) *uint64 {
	switch prefix {
	case PrefixAbove:
		return &w.Above
	case PrefixPending:
		return &w.Pending
	case PrefixAgain:
		return &w.Again
	}
	return &w.Scans
}

// Sub subtracts n from the counter for a prefix, stopping at zero.
func (w *Progress) Sub(prefix byte, n uint64) {
	count := w.Count(prefix)
	*count -= min(n, *count)
}

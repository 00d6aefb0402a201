package rows

import "time"

// Progress is the row that summarizes how much of a publisher's chain is applied. Package chains derives it from the publisher's log.
// In formats 8 to 10, the four counters were the numbers of the publisher's rows under PrefixAbove, PrefixPending, PrefixAgain and
// PrefixScan.
type Progress struct {
	Mark     AdRef // the checkpoint; it also passes the additions whose content the store does not accept
	MarkTime time.Time
	Above    uint64 // the finished advertisements beyond the checkpoint
	Pending  uint64 // the additions that are waiting to be stored
	Again    uint64 // 0 once the store has been converted
	Scans    uint64 // the advertisements at which walks have stopped

	// Height is the number of ads at or below the checkpoint, including ads that previous owners applied. Multihashes is the number of
	// multihashes that committed ads have put into this store.
	Height, Multihashes uint64

	// Epoch is higher than all positions that were in use when the store last released the publisher. It is 0 if it never has.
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
	// Formats 8 to 10 have a lower bound of the positions under PrefixAgain here, which nothing uses.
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

// Stand returns the checkpoint with its height.
func (w Progress) Stand() Stand { return Stand{Ad: w.Mark.Ad, Pos: w.Mark.Pos, Height: w.Height} }

package rows

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"
)

// Totals is the row that holds the store-wide counters reported by Stats.
type Totals struct {
	Postings, Records uint64
	Dead              uint64 // postings of removed record IDs that have not been reclaimed
	LastPeer          uint32 // last peer number allocated
}

func (w *Totals) fields(c *codec) {
	c.uvarint(&w.Postings)
	c.uvarint(&w.Records)
	c.uvarint(&w.Dead)
	c.uint32(&w.LastPeer)
}

// Latch and Why are the rows that record a freeze. The Latch row exists while the store is frozen. The Why row holds
// the reason, if one was given.
type (
	Latch struct{ Time time.Time }
	Why   struct{ Text string }
)

func (w *Latch) fields(c *codec) { c.time(&w.Time) }
func (w *Why) fields(c *codec)   { text(c, &w.Text, maxRowString) }

// DecodeSeq decodes a row that holds an 8-byte counter: the next record ID, or the sequence number of a batch.
func DecodeSeq(b []byte) (uint64, error) {
	if len(b) != 8 || binary.BigEndian.Uint64(b) == 0 {
		return 0, fmt.Errorf("decode a counter of %d bytes: %w", len(b), ErrCorrupt)
	}
	return binary.BigEndian.Uint64(b), nil
}

// MaxPolicyBytes is the maximum size of the policy.
const MaxPolicyBytes = 4 << 20

// CheckPolicy returns ErrCorrupt if a policy is too large or is not valid JSON. The store does not interpret
// the policy in any other way.
func CheckPolicy(b []byte) error {
	if len(b) > MaxPolicyBytes || !json.Valid(b) {
		return fmt.Errorf("policy of %d bytes: %w", len(b), ErrCorrupt)
	}
	return nil
}

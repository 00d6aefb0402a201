package state

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Garbage tracks the rows of removed records, so that the store can tell when a reclaim pass is worthwhile. Each removed record is
// counted either in Listed or in Kept. The counts are estimates, and never decide what is deleted. They are not stored: after a
// restart, all removed records count as listed.
type Garbage struct {
	// Listed is the number of removed records that no pass has examined. Transactions add to it with Tx.CountRemoved.
	Listed atomic.Int64

	// The other fields may be used only within SerializeReclaim.

	Kept        map[peer.ID]KeptTombstones // the tombstones that the last pass had to keep, by the publisher that needs them
	LastPass    time.Time                  // when the last pass ended, or the store was opened
	Uncompacted bool                       // the row rows.KeyUncompacted exists
}

// KeptTombstones describes tombstones that are needed until Tx.Passed has reached their positions.
type KeptTombstones struct {
	Count   uint64
	Highest rows.Position
}

// CountRemoved adds a record to Garbage.Listed when the transaction commits.
func (t *Tx) CountRemoved() { t.After(func() { t.State.garbage.Listed.Add(1) }) }

// SerializeReclaim runs a reclaim pass, after waiting for any other pass to finish.
func (s *State) SerializeReclaim(pass func(*Garbage) error) error {
	s.reclaiming.Lock()
	defer s.reclaiming.Unlock()
	return pass(s.garbage)
}

func loadGarbage(db *engine.DB) (*Garbage, error) {
	uncompacted, err := engine.Has(db.Rows, []byte(rows.KeyUncompacted))
	g := &Garbage{LastPass: time.Now(), Uncompacted: uncompacted}
	g.Listed.Store(int64(db.Dead.Loaded))
	return g, errors.Join(err, engine.ScanPrefix(db.Rows, []byte{rows.PrefixTombstone}, func(_, _ []byte) error {
		g.Listed.Add(1)
		return nil
	}))
}

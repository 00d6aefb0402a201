package state

import (
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Garbage tracks the rows of removed records, so that the store can tell when a reclaim pass is worthwhile. The count is an
// estimate, and never decides what is deleted. It is not stored, but counted again after a restart.
type Garbage struct {
	// Listed is the number of removed records that no pass has examined. Transactions add to it with Tx.CountRemoved.
	Listed atomic.Int64
	// HasDropped is true if the store has dropped segments since the last pass started. Transactions set it with Tx.NoteDrop.
	HasDropped atomic.Bool

	// The other fields may be used only within SerializeReclaim.

	LastPass    time.Time // when the last pass ended, or the store was opened
	Uncompacted bool      // the row rows.KeyUncompacted exists
}

// CountRemoved adds a record to Garbage.Listed when the transaction commits.
func (t *Tx) CountRemoved() { t.After(func() { t.State.garbage.Listed.Add(1) }) }

// NoteDrop sets Garbage.HasDropped when the transaction commits.
func (t *Tx) NoteDrop() { t.After(func() { t.State.garbage.HasDropped.Store(true) }) }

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
	return g, err
}

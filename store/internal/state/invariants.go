package state

import (
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/invariants"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Each transaction checks the invariants of the publishers that it has changed; see rows/check.go. A new violation is a bug:
//
//   - In the tests of this repository, the store panics.
//   - Otherwise the store reports it in health. A transaction that only claims ranges also fails, because the pool can do without
//     it. All others proceed, so that no bug keeps the store from opening, freezing, applying a removal or starting a repair.
//
// A publisher whose rows already violate an invariant is not checked until they are consistent again. Older releases may have left such
// rows, and one violation can lead to others.

// Check returns an error if the publisher's rows violate an invariant.
func (p *Publisher) Check() error {
	return errors.Join(p.Assignment.Check(p.Requests), p.Progress.Check(p.Requests))
}

// RefuseViolations makes the transaction fail with rows.ErrInvalid if it introduces a violation.
func (t *Tx) RefuseViolations() { t.refusesViolations = true }

// checkChange returns an error if the transaction must not commit its change of a publisher.
func (t *Tx) checkChange(id peer.ID, before, after *Publisher) error {
	err := after.Check()
	if err == nil || before.Check() != nil {
		return nil
	}
	err = fmt.Errorf("a change of publisher %s violates an invariant: %w", id, err)
	if invariants.Fatal() && !t.State.Config.SurviveViolations {
		panic(err)
	}
	last := t.State.lastViolation.Swap(&exchange.Violation{Err: err, Time: time.Now()})
	if last == nil || last.Err.Error() != err.Error() { // a refused change may be retried for a long time
		t.State.Config.Logger.Error("inconsistent ranges", "refused", t.refusesViolations, "err", err)
	}
	if t.refusesViolations {
		return fmt.Errorf("%w: %w", err, rows.ErrInvalid)
	}
	return nil
}

// LastViolation returns the latest violation since the store was opened, or nil.
func (s *State) LastViolation() *exchange.Violation { return s.lastViolation.Load() }

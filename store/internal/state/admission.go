package state

import (
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Admit calls putFn if the store accepts content of the given size from a publisher. Otherwise it returns ErrFrozen or
// ErrNoSpace. While putFn runs, the store cannot freeze, and cannot close the publisher for handoff.
func (s *State) Admit(publisher peer.ID, bytes int, putFn func() error) error {
	if err := s.Quota.AdmitContent(); err != nil {
		return err
	}
	s.admission.RLock()
	defer s.admission.RUnlock()
	if !s.Takes(publisher) {
		return engine.ErrFrozen
	}
	if err := s.Space.Admit(bytes); err != nil {
		return err
	}
	return putFn()
}

// UpdateWithoutPuts is like Update, for a transaction that changes which content the store accepts. It waits for
// running calls to Admit, and later calls to Admit proceed only after the transaction has been logged.
func (s *State) UpdateWithoutPuts(fn func(*Tx) error) error {
	s.admission.Lock()
	defer s.admission.Unlock()
	_, err := s.Update(fn)
	return err
}

// Freeze writes the rows that record a freeze. The transaction must be run by UpdateWithoutPuts.
func (t *Tx) Freeze(at time.Time, reason string) error {
	s := t.State
	t.After(func() { s.freezeCommitted, s.freezeTime, s.freezeReason = true, at, reason })
	return errors.Join(
		t.SetOrDelete([]byte(rows.KeyWhy), reason != "", rows.Encode(&rows.Why{Text: reason})),
		t.Set([]byte(rows.KeyFrozen), rows.Encode(&rows.Latch{Time: at})))
}

// Unfreeze deletes the rows that record a freeze. The transaction must be run by UpdateWithoutPuts.
func (t *Tx) Unfreeze() error {
	t.After(func() { t.State.freezeCommitted = false })
	return errors.Join(t.Delete([]byte(rows.KeyWhy)), t.Delete([]byte(rows.KeyFrozen)))
}

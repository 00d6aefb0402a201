package state

import (
	"errors"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// This file contains the state of the background task State.Moves, which advances progress marks.

// ScheduleMove asks the background task (State.Moves) to advance a publisher's progress mark after the transaction
// commits.
func (t *Tx) ScheduleMove(pub peer.ID) { t.After(func() { t.State.scheduleMove(pub) }) }

func (s *State) scheduleMove(pub peer.ID) {
	s.moving[pub] = true
	s.Moves.Soon()
}

// ScheduledMoves returns the publishers for which ScheduleMove has requested that the progress mark be advanced.
func (s *State) ScheduledMoves() (publishers []peer.ID) {
	s.BetweenTransactions(func() { publishers = slices.Collect(maps.Keys(s.moving)) })
	return publishers
}

// RunMove runs the given function as a transaction that advances a publisher's progress mark, and clears the request
// that ScheduleMove made. It reports whether the function called ScheduleMove again, because there is more to do. After
// an error, RunMove returns false and the request remains.
func (s *State) RunMove(pub peer.ID, step func(*Tx, peer.ID) error) (more bool, err error) {
	_, err = s.Update(func(t *Tx) error {
		t.After(func() { delete(s.moving, pub) })
		err := step(t, pub)
		t.After(func() { more = s.moving[pub] })
		return err
	})
	return more, err
}

// ResetMoves rebuilds the set of publishers whose progress mark the background task must advance. A publisher is
// included if the predicate canMove returns true. The predicate runs in a read-only transaction. ResetMoves must be
// called after each Load.
func (s *State) ResetMoves(canMove func(*Tx, peer.ID) (bool, error)) error {
	return s.Read(func(t *Tx) (errs error) {
		s.moving = make(map[peer.ID]bool)
		for pub := range s.publishers {
			ok, err := canMove(t, pub)
			errs = errors.Join(errs, err)
			if ok {
				s.scheduleMove(pub)
			}
		}
		return errs
	})
}

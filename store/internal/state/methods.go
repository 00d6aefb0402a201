package state

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// What the methods of a store have in common: a look at the rows, a change of what they say of a
// publisher, and a change of roles. An error begins with what the method does, and to which peer
// or ad.

// Look runs fn on the rows of one moment. of may be nil.
func (s *State) Look(what string, of fmt.Stringer, fn func(engine.Reader) error) error {
	if err := s.Enter(); err != nil {
		return err
	}
	defer s.Exit()
	snap := s.Rows.NewSnapshot()
	return engine.Named(what, of, errors.Join(fn(snap), snap.Close()))
}

// Change is Update for a change of what the rows say of a peer.
func (s *State) Change(what string, p peer.ID, fn func(*Tx) error) error {
	if err := rows.CheckPeer("peer", p); err != nil {
		return err
	}
	_, err := s.ChangeSeq(what, p, fn)
	return err
}

// ChangeSeq is Change for a peer ID that the caller has checked. It returns the commit's number.
func (s *State) ChangeSeq(what string, p peer.ID, fn func(*Tx) error) (seq engine.Seq, err error) {
	err = s.Write(what, p, func() (err error) { seq, err = s.Update(fn); return err })
	return seq, err
}

// Administer runs change, which calls Update, and no other change of roles meanwhile. All is on
// disk when Administer returns nil. change returns ErrStop if there is nothing to change.
func (s *State) Administer(what string, change func() error) error {
	s.admin.Lock()
	defer s.admin.Unlock()
	return s.durably(what, change)
}

// durably runs change, and then syncs the log.
func (s *State) durably(what string, change func() error) error {
	return s.Write(what, nil, func() error { // with the sync: a store that recovers in between may have lost the change
		err := change()
		if errors.Is(err, engine.ErrStop) {
			return nil
		}
		if err != nil {
			return err
		}
		return s.Syncer.Sync()
	})
}

// AdministerPeer makes one change about a peer as Administer does.
func (s *State) AdministerPeer(what string, p peer.ID, change func(*Tx) error) error {
	if err := rows.CheckPeer("peer", p); err != nil {
		return err
	}
	return s.Administer(what+" "+p.String(), func() error {
		_, err := s.Update(change)
		return err
	})
}

// ChangeNow makes a change that is on disk when ChangeNow returns nil.
func (s *State) ChangeNow(what string, fn func(*Tx) error) error {
	return s.durably(what, func() error { _, err := s.Update(fn); return err })
}

// Probe writes, reads and removes a row and makes that durable: nil says that
// the store takes changes and its disk keeps them.
func (s *State) Probe() error {
	return s.ChangeNow("probe store", func(t *Tx) error {
		key := []byte(rows.KeyPolicy + "probe")
		if err := t.Set(key, key); err != nil {
			return err
		}
		got, _, err := engine.GetRow(t.Batch, key, func(b []byte) ([]byte, error) { return bytes.Clone(b), nil })
		if err == nil && !bytes.Equal(got, key) {
			err = errors.New("what was written is not what is read")
		}
		return errors.Join(err, t.Delete(key))
	})
}

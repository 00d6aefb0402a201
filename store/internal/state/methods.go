package state

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// This file contains the wrappers that the store's public methods share: for reading rows, for changing a
// peer's rows, and for changing roles. Each wrapper prefixes errors with the operation and the peer or ad
// concerned.

// ReadSnapshot calls fn with a snapshot of the rows. Errors are prefixed with the operation and its subject, which is a
// peer, an ad or nil.
func (s *State) ReadSnapshot(operation string, subject fmt.Stringer, fn func(engine.Reader) error) error {
	if err := s.Enter(); err != nil {
		return err
	}
	defer s.Exit()
	snap := s.Rows.NewSnapshot()
	return engine.Named(operation, subject, errors.Join(fn(snap), snap.Close()))
}

// Change validates the peer ID p, and runs fn as a transaction on that peer's rows.
func (s *State) Change(operation string, p peer.ID, fn func(*Tx) error) error {
	if err := rows.CheckPeer("peer", p); err != nil {
		return err
	}
	_, err := s.ChangeSeq(operation, p, fn)
	return err
}

// ChangeSeq is like Change, but does not validate p, and returns the commit's sequence number.
func (s *State) ChangeSeq(operation string, p peer.ID, fn func(*Tx) error) (seq engine.Seq, err error) {
	err = s.Write(operation, p, func() (err error) { seq, err = s.Update(fn); return err })
	return seq, err
}

// Administer runs a function that changes roles, and then syncs the log. All calls to Administer are serialized. The
// function should call Update, or return ErrStop if there is nothing to do. The changes are durable when Administer
// returns nil.
func (s *State) Administer(operation string, change func() error) error {
	s.admin.Lock()
	defer s.admin.Unlock()
	return s.runAndSync(operation, change)
}

// runAndSync runs the given function and then syncs the log. Both happen in one call to Write, because a recovery
// between them could lose the change without the sync reporting an error.
func (s *State) runAndSync(operation string, change func() error) error {
	return s.Write(operation, nil, func() error {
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

// AdministerPeer validates the peer ID p, and runs the given function as one transaction under Administer.
func (s *State) AdministerPeer(operation string, p peer.ID, change func(*Tx) error) error {
	if err := rows.CheckPeer("peer", p); err != nil {
		return err
	}
	return s.Administer(operation+" "+p.String(), func() error {
		_, err := s.Update(change)
		return err
	})
}

// ChangeNow runs fn as a transaction, which is durable when ChangeNow returns nil.
func (s *State) ChangeNow(operation string, fn func(*Tx) error) error {
	return s.runAndSync(operation, func() error { _, err := s.Update(fn); return err })
}

// Probe writes, reads and deletes a row, and then syncs the log.
func (s *State) Probe() error {
	return s.ChangeNow("probe store", func(t *Tx) error {
		key := []byte(rows.KeyPolicy + "probe")
		if err := t.Set(key, key); err != nil {
			return err
		}
		got, _, err := engine.GetRow(t.Batch, key, func(b []byte) ([]byte, error) { return bytes.Clone(b), nil })
		if err == nil && !bytes.Equal(got, key) {
			err = errors.New("the data read back differs from what was written")
		}
		return errors.Join(err, t.Delete(key))
	})
}

// SetPolicy implements store.Store.SetPolicy.
func (s *State) SetPolicy(policy []byte) error {
	if rows.CheckPolicy(policy) != nil {
		return fmt.Errorf("policy of %d bytes: %w", len(policy), rows.ErrInvalid)
	}
	return s.ChangeNow("set policy", func(t *Tx) error { return t.Set([]byte(rows.KeyPolicy), policy) })
}

// UpdatePublisherState implements store.Store.UpdatePublisherState.
func (s *State) UpdatePublisherState(publisher peer.ID, change func(*rows.PublisherState)) (st rows.PublisherState, err error) {
	err = s.Change("update state of", publisher, func(t *Tx) error {
		if st, _, err = engine.Get[rows.PublisherState](t.Batch, publisher); err != nil {
			return err
		}
		change(&st)
		if err := rows.CheckAddrs(st.Addrs); err != nil {
			return err
		}
		return t.Put(publisher, &st)
	})
	return st, err
}

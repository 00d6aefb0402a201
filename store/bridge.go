package store

import (
	"context"
	"errors"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// The methods in this file hide those of the layers chains, roles and records that have the same names, and are documented there. If the
// store keeps logs of facts, they answer from the log; see package bridge.

// AdState returns the processing status of an ad.
func (s *Store) AdState(ad cid.Cid) (AdState, bool, error) {
	if s.bridge == nil {
		return s.chainsLayer.AdState(ad)
	}
	return s.bridge.AdState(ad)
}

// InChain reports whether the store knows an ad as part of a publisher's chain.
func (s *Store) InChain(publisher peer.ID, ad cid.Cid) (bool, error) {
	if s.bridge == nil {
		return s.chainsLayer.InChain(publisher, ad)
	}
	return s.bridge.InChain(publisher, ad)
}

// Newest returns a publisher's newest known ad.
func (s *Store) Newest(publisher peer.ID) (AdRef, bool, error) {
	if s.bridge == nil {
		return s.chainsLayer.Newest(publisher)
	}
	return s.bridge.Newest(publisher)
}

// Scans returns a publisher's unfinished walks, newest first.
func (s *Store) Scans(publisher peer.ID) ([]Scan, error) {
	if s.bridge == nil {
		return s.chainsLayer.Scans(publisher)
	}
	return s.bridge.Scans(publisher)
}

// Progress returns a publisher's committed progress.
func (s *Store) Progress(publisher peer.ID) Progress {
	return s.withScans(publisher, s.chainsLayer.Progress(publisher))
}

// ProgressSummary is like Progress, but leaves Applied and Holes empty.
func (s *Store) ProgressSummary(publisher peer.ID) Progress {
	return s.withScans(publisher, s.chainsLayer.ProgressSummary(publisher))
}

// DurableProgress is like Progress, but returns the state that would survive a power loss.
func (s *Store) DurableProgress(publisher peer.ID) Progress {
	return s.withScans(publisher, s.chainsLayer.DurableProgress(publisher))
}

// DurableProgressSummary is like DurableProgress, but leaves Applied and Holes empty.
func (s *Store) DurableProgressSummary(publisher peer.ID) Progress {
	return s.withScans(publisher, s.chainsLayer.DurableProgressSummary(publisher))
}

func (s *Store) withScans(publisher peer.ID, p Progress) Progress {
	if s.bridge == nil {
		return p
	}
	return s.bridge.WithScans(publisher, p)
}

// Backlog returns a page of a publisher's pending ads, oldest first.
func (s *Store) Backlog(publisher peer.ID, after Position, limit int) ([]PendingAd, error) {
	if s.bridge == nil {
		return s.chainsLayer.Backlog(publisher, after, limit)
	}
	return s.bridge.Backlog(publisher, after, limit)
}

// SetMark treats an ad and all older ones as done.
func (s *Store) SetMark(publisher peer.ID, mark AdRef) error {
	if s.bridge == nil {
		return s.chainsLayer.SetMark(publisher, mark)
	}
	return s.Reader.Exclude(publisher, mark.Ad)
}

// AddRevisit stores a request to reprocess a publisher's ads.
func (s *Store) AddRevisit(publisher peer.ID, request Revisit) error {
	if s.bridge == nil {
		return s.chainsLayer.AddRevisit(publisher, request)
	}
	return s.bridge.AddRevisit(publisher, request)
}

// Revisit returns a publisher's unfinished request to reprocess ads.
func (s *Store) Revisit(publisher peer.ID) (Revisit, bool, error) {
	if s.bridge == nil {
		return s.chainsLayer.Revisit(publisher)
	}
	request, ok := s.bridge.Revisit(publisher)
	return request, ok, nil
}

// Revisits returns the publishers that have an unfinished request to reprocess ads.
func (s *Store) Revisits() ([]peer.ID, error) {
	if s.bridge == nil {
		return s.chainsLayer.Revisits()
	}
	return s.bridge.Revisits(), nil
}

// ReapplyingOf returns the publishers that are being reprocessed, and for each whether that is stuck.
func (s *Store) ReapplyingOf() (map[peer.ID]bool, error) {
	if s.bridge == nil {
		return s.chainsLayer.ReapplyingOf()
	}
	return s.bridge.ReapplyingOf(), nil
}

// Reapplying returns the number of publishers that ReapplyingOf lists.
func (s *Store) Reapplying() (int, error) {
	left, err := s.ReapplyingOf()
	return len(left), err
}

// RoleState returns the store's role for a publisher, together with the publisher's progress.
func (s *Store) RoleState(publisher peer.ID) (RoleState, bool, error) {
	st, ok, err := s.rolesLayer.RoleState(publisher)
	return s.withGaps(st), ok, err
}

// ChainState is like RoleState, but treats a publisher that is not assigned as owned from the start of its chain.
func (s *Store) ChainState(publisher peer.ID) (RoleState, error) {
	st, err := s.rolesLayer.ChainState(publisher)
	return s.withGaps(st), err
}

// RoleStates returns the RoleState of every publisher for which the store has a role.
func (s *Store) RoleStates(unless string) (version string, all []RoleState, err error) {
	version, all, err = s.rolesLayer.RoleStates(unless)
	for i := range all {
		all[i] = s.withGaps(all[i])
	}
	return version, all, err
}

func (s *Store) withGaps(st RoleState) RoleState {
	if s.bridge == nil || st.Walks == 0 {
		return st
	}
	for _, scan := range s.bridge.WithScans(st.Publisher, Progress{}).Scans {
		if scan.Trouble.Attempts > 0 {
			st.Gaps++
		}
	}
	return st
}

// Freeze is like FreezeFor with an empty reason.
func (s *Store) Freeze(at time.Time) error { return s.FreezeFor(at, "") }

// FreezeFor makes the store reject content.
func (s *Store) FreezeFor(at time.Time, why string) error {
	return errors.Join(s.rolesLayer.FreezeFor(at, why), s.refresh())
}

// Unfreeze ends the freeze.
func (s *Store) Unfreeze() error { return errors.Join(s.rolesLayer.Unfreeze(), s.refresh()) }

// Open makes the store the owner of publishers, from the start of their chains.
func (s *Store) Open(publishers []peer.ID, at time.Time) []error {
	errs := s.rolesLayer.Open(publishers, at)
	_ = s.refresh() // the next change of each log derives its progress too
	return errs
}

// CloseRoles makes the store a holder of publishers.
func (s *Store) CloseRoles(publishers []peer.ID, at time.Time) ([]Closed, error) {
	closed, err := s.rolesLayer.CloseRoles(publishers, at)
	return closed, errors.Join(err, s.refresh())
}

// TakeOver makes the store the owner of publishers, from the points at which other indexers have stopped.
func (s *Store) TakeOver(batch []Takeover) []error {
	errs := s.rolesLayer.TakeOver(batch)
	if s.bridge == nil {
		return errs
	}
	for i, o := range batch {
		if errs[i] == nil && o.Mark.Ad.Defined() {
			errs[i] = errors.Join(s.Reader.TakeOver(o.Publisher, o.Mark.Ad, o.Height), s.Sync())
		}
	}
	return errs
}

// Release ends the store's role for a publisher, and deletes its content.
func (s *Store) Release(publisher peer.ID, providers []peer.ID, gone func(peer.ID) bool) (known bool, err error) {
	known, err = s.rolesLayer.Release(publisher, providers, gone)
	return known, errors.Join(err, s.awaitDeletion(publisher))
}

// RetirePublisher removes an unresponsive publisher, if decide confirms that.
func (s *Store) RetirePublisher(
	publisher peer.ID, providers []peer.ID, gone func(peer.ID) bool, at time.Time, decide func(PublisherState) bool,
) (st PublisherState, done bool, err error) {
	st, done, err = s.rolesLayer.RetirePublisher(publisher, providers, gone, at, decide)
	return st, done, errors.Join(err, s.awaitDeletion(publisher))
}

func (s *Store) awaitDeletion(publisher peer.ID) error {
	if s.bridge == nil {
		return nil
	}
	return s.Reader.AwaitPurge(context.Background(), publisher)
}

func (s *Store) refresh() error {
	if s.bridge == nil {
		return nil
	}
	return s.bridge.Refresh()
}

// RemoveProvider removes a provider's registry entry, extended providers and records.
func (s *Store) RemoveProvider(provider peer.ID) (known bool, err error) {
	if s.bridge == nil {
		return s.recordsLayer.RemoveProvider(provider)
	}
	return s.bridge.RemoveProvider(provider)
}

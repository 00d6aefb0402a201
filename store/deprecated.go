package store

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// AssignWithMark is like Assign, but continues the chain after the ad lastDone, which may be nil. It also imports the
// given registry entries of the publisher's providers.
//
// Deprecated: use TakeOver.
func (s *Store) AssignWithMark(a Assignment, lastDone *AdRef, providers []Provider) error {
	return s.roles.AssignWithMark(a, lastDone, providers)
}

// DropAgain empties a publisher's reprocessing queue. If AddAgain had reset the outcome of a queued ad to Pending, the
// ad is then reported as MarkedDone.
//
// Deprecated: use GiveUpAgain, which removes a single ad from the queue.
func (s *Store) DropAgain(publisher peer.ID) error { return s.chains.DropAgain(publisher) }

// DropRevisit deletes a publisher's reprocessing request if the request has the given number. It does not affect a
// newer request.
//
// Deprecated: use RevisitGivenUp, after which queued ads are still applied.
func (s *Store) DropRevisit(publisher peer.ID, number uint64) error {
	return s.chains.DropRevisit(publisher, number)
}

// HeldElsewhere always returns false, because the store never omits content that another indexer has.
//
// Deprecated: use Plan, which reports whether the store accepts an ad's content.
func (s *Store) HeldElsewhere(publisher peer.ID, ad cid.Cid) (bool, error) {
	return s.roles.HeldElsewhere(publisher, ad)
}

// LastPending returns a publisher's pending ad with the highest position. ok is false if no ad is pending.
//
// Deprecated: use Newest, or Backlog to list all pending ads.
func (s *Store) LastPending(publisher peer.ID) (ref AdRef, ok bool, err error) {
	return s.chains.LastPending(publisher)
}

// LeansOn records that a publisher depends on the content of a second publisher. This happens when both chains contain
// the same ad, and the store applied it only for the second publisher. If RetirePublisher or Release later removes the
// second publisher, the ads of the first are reprocessed.
//
// Deprecated: use Plan, after which Commit records the dependency.
func (s *Store) LeansOn(publisher, dependency peer.ID) error {
	return s.chains.LeansOn(publisher, dependency)
}

// Passed reports whether the ad at pos no longer needs to be applied. That is the case if the ad is at or below the
// progress mark, or predates a reset of the publisher's progress. Ads queued by AddAgain must be applied regardless.
//
// Deprecated: use Plan, which returns all the work that remains for an ad.
func (s *Store) Passed(publisher peer.ID, pos Position) bool {
	return s.roles.Passed(publisher, pos)
}

// RemovedAt reports whether the publisher has removed the record (provider, contextID) at position pos or later. If so,
// an ad at pos has no effect on the record. The store may discard its information about a removal once the progress
// mark has reached the removal.
//
// Deprecated: use Plan, which returns all the work that remains for an ad.
func (s *Store) RemovedAt(publisher, provider peer.ID, contextID []byte, pos Position) (removed bool, err error) {
	return s.records.RemovedAt(publisher, provider, contextID, pos)
}

// Stands reports whether the store has applied this exact ad and still has its content. If so, it also returns
// the publisher in whose chain the ad was applied. It may return false for an ad without multihashes.
//
// Deprecated: use Plan, which returns all the work that remains for an ad.
func (s *Store) Stands(ad cid.Cid, provider peer.ID, contextID []byte) (by peer.ID, ok bool, err error) {
	return s.chains.Stands(ad, provider, contextID)
}

// TakesAd reports whether the store accepts the content of an ad. It returns false if the store accepts no content from
// the publisher, or needs only the ad's removals and updates (see Revisit.Follow). Set reprocessing to true if AddAgain
// has queued the ad.
//
// Deprecated: use Plan, which returns all the work that remains for an ad.
func (s *Store) TakesAd(publisher peer.ID, pos Position, reprocessing bool) bool {
	return s.roles.TakesAd(publisher, pos, reprocessing)
}

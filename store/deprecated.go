package store

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// AssignWithMark is like Assign, but also takes the ad after which to continue, which may be nil, and the
// registry entries of the publisher's providers.
//
// Deprecated: use TakeOver.
func (s *Store) AssignWithMark(a Assignment, mark *AdRef, provs []Provider) error {
	return s.roles.AssignWithMark(a, mark, provs)
}

// DropAgain empties a publisher's reprocessing queue. Ads whose outcome AddAgain reset to Pending are then
// reported as MarkedDone.
//
// Deprecated: use GiveUpAgain, which removes a single ad from the queue.
func (s *Store) DropAgain(publisher peer.ID) error { return s.chains.DropAgain(publisher) }

// DropRevisit deletes the request with the given number. It does not affect a newer request.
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

// LeansOn records that an ad of publisher was not stored, because the store already has its content from the
// chain of other. If RetirePublisher or Release later removes other, the ads of publisher are reprocessed.
//
// Deprecated: use Plan, after which Commit records the dependency.
func (s *Store) LeansOn(publisher, other peer.ID) error {
	return s.chains.LeansOn(publisher, other)
}

// Passed reports whether the ad at pos no longer needs to be applied, because it is at or below the progress
// mark or the publisher's progress has been reset. Ads queued by AddAgain must be applied regardless.
//
// Deprecated: use Plan, which returns all the work that remains for an ad.
func (s *Store) Passed(publisher peer.ID, pos Position) bool {
	return s.roles.Passed(publisher, pos)
}

// RemovedAt reports whether the store remembers that publisher removed (provider, contextID) at or above pos.
// If so, an ad at pos has no effect on the record. The store may forget a removal once the progress mark has
// passed it.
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

// TakesAd reports whether the store accepts the content of an ad. It does if it accepts content from the
// publisher, unless the ad is applied only for its removals and updates (see Revisit.Follow). again indicates
// that AddAgain has queued the ad.
//
// Deprecated: use Plan, which returns all the work that remains for an ad.
func (s *Store) TakesAd(publisher peer.ID, pos Position, again bool) bool {
	return s.roles.TakesAd(publisher, pos, again)
}

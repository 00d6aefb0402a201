package store

import "github.com/libp2p/go-libp2p/core/peer"

// AddRevisit requests reprocessing of a publisher's ads. If the publisher already has a request, the two are merged.
// The change becomes durable with the next sync. AddRevisit returns ErrFull if the merged request lists more than
// MaxRevisitAds ads.
func (s *Store) AddRevisit(publisher peer.ID, request Revisit) error {
	return s.chains.AddRevisit(publisher, request)
}

// Revisit returns a publisher's reprocessing request. ok is false if there is none. The caller must not modify
// request.Ads.
func (s *Store) Revisit(publisher peer.ID) (request Revisit, ok bool, err error) {
	return s.chains.Revisit(publisher)
}

// Revisits returns the publishers that have an unfinished reprocessing request, in ascending order.
func (s *Store) Revisits() ([]peer.ID, error) { return s.chains.Revisits() }

// RevisitWalked records that all ads of a reprocessing request have been found in the chain and queued with AddAgain.
// requestNumber identifies the request (see Revisit.Number). The request remains stored until the queued ads are
// applied.
func (s *Store) RevisitWalked(publisher peer.ID, requestNumber uint64) error {
	return s.chains.RevisitWalked(publisher, requestNumber)
}

// RevisitGivenUp stops the search for further ads of the reprocessing request with the given number. Ads that are
// already queued are still applied, including those for Revisit.Follow.
//
// The store then reports the publisher's progress mark as its progress, instead of Revisit.Floor. It does so even if
// some skipped ads below the mark were never applied. The publisher's ranges do not change.
func (s *Store) RevisitGivenUp(publisher peer.ID, number uint64) error {
	return s.chains.RevisitGivenUp(publisher, number)
}

// AddAgain queues ads for reprocessing, regardless of their position and their existing outcome. It ignores ads that
// are pending, and is idempotent. A queued ad is dequeued when an ad with the same position is committed. Advancing the
// progress mark does not dequeue ads.
//
// If setPending is true, the outcome of each ad is reset to Pending. An outcome is kept if it is Applied, because the
// content is still present, or if it was recorded for another publisher.
func (s *Store) AddAgain(publisher peer.ID, ads []AdRef, setPending bool) error {
	return s.chains.AddAgain(publisher, ads, setPending)
}

// AgainBacklog returns up to limit ads that AddAgain has queued for a publisher, in ascending order. It returns only
// ads whose position is greater than afterPos.
func (s *Store) AgainBacklog(publisher peer.ID, afterPos Position, limit int) ([]PendingAd, error) {
	return s.chains.AgainBacklog(publisher, afterPos, limit)
}

// GiveUpAgain removes an ad from the reprocessing queue. Call it when the publisher no longer serves the ad's entries.
// The ad's existing content is kept. If the store does not have that content, GiveUpAgain changes nothing and returns
// false.
func (s *Store) GiveUpAgain(publisher peer.ID, ad AdRef) (kept bool, err error) {
	return s.chains.GiveUpAgain(publisher, ad)
}

// Reapplying returns the number of publishers that are being reprocessed. Such a publisher has ads in the reprocessing
// queue, or an unfinished request to reprocess all ads (Revisit.All).
func (s *Store) Reapplying() (int, error) { return s.chains.Reapplying() }

// ReapplyingOf returns the publishers that are being reprocessed, as defined by Reapplying. The map value is true if
// reprocessing is stuck because the publisher no longer serves some ads. The postings of those ads remain lost.
func (s *Store) ReapplyingOf() (map[peer.ID]bool, error) { return s.chains.ReapplyingOf() }

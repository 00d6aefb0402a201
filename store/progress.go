package store

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Progress returns a publisher's committed progress, which matches what Find sees. It returns the zero Progress
// for an unknown publisher. If the rows cannot be read, it logs the error and also returns the zero Progress.
//
// Filling the lists Progress.Applied and Progress.Holes is expensive while the publisher has a backlog. Use
// ProgressSummary if the lists are not needed.
func (s *Store) Progress(publisher peer.ID) Progress { return s.chains.Progress(publisher) }

// ProgressSummary is like Progress, but leaves Applied and Holes empty. Its cost does not depend on the backlog.
func (s *Store) ProgressSummary(publisher peer.ID) Progress {
	return s.chains.ProgressSummary(publisher)
}

// DurableProgress is like Progress, but returns the state that would survive a power loss. Use it to report
// progress to other components of the pool.
func (s *Store) DurableProgress(publisher peer.ID) Progress {
	return s.chains.DurableProgress(publisher)
}

// DurableProgressSummary is like DurableProgress, but leaves Applied and Holes empty. Its cost does not depend on the
// backlog.
func (s *Store) DurableProgressSummary(publisher peer.ID) Progress {
	return s.chains.DurableProgressSummary(publisher)
}

// SetMark sets a publisher's progress mark to the given ad. This declares that the ad and all older ads are done,
// whether or not they were applied. SetMark drops the pending ads and chain walks at or below the new mark, and then
// advances the mark over any completed ads that follow. Ads queued by AddAgain remain queued.
//
// SetMark can also move the mark backward. If mark.Ad is undefined, SetMark clears the mark.
func (s *Store) SetMark(publisher peer.ID, mark AdRef) error {
	return s.chains.SetMark(publisher, mark)
}

// Newest returns a publisher's known ad with the highest position. This is the progress mark, a completed ad
// above it, or a pending ad. ok is false if no ad is known.
func (s *Store) Newest(publisher peer.ID) (newest AdRef, ok bool, err error) {
	return s.chains.Newest(publisher)
}

// NewestBelow is like Newest, but considers only the ads below a position.
func (s *Store) NewestBelow(publisher peer.ID, pos Position) (newest AdRef, ok bool, err error) {
	return s.chains.NewestBelow(publisher, pos)
}

// Top returns the highest position in use for a publisher, including positions from before a reset of its
// progress.
func (s *Store) Top(publisher peer.ID) (Position, error) { return s.chains.Top(publisher) }

// PlaceOf returns the place (chain ID and height) of a publisher's ad, given a position such as Value.Pos. It returns
// the zero Place if the position is above the progress mark, or if the place is unknown.
//
// Places are unknown for the ads that follow a mark set by SetMark. The store also keeps places only for the last 1,024
// chain walks that covered several ads, so the places of older ads are unknown.
func (s *Store) PlaceOf(publisher peer.ID, pos Position) Place {
	return s.chains.PlaceOf(publisher, pos)
}

// AdState returns the processing status of an ad. ok is false if the store does not know the ad.
//
// If the ad is in the chains of several publishers, the status is normally that of the latest commit. The exception is
// an ad that is Applied or Superseded in one publisher's chain. Commits for other publishers do not replace that status
// while the ad remains done in that chain.
func (s *Store) AdState(ad cid.Cid) (st AdState, ok bool, err error) {
	return s.chains.AdState(ad)
}

// InChain reports whether AdState would attribute an ad to the given publisher's chain. A chain walk calls InChain for
// each ad, and then records the ad. InChain reads within a transaction, which loads the ad's row into the row cache, so
// recording the ad needs no second database read.
func (s *Store) InChain(publisher peer.ID, ad cid.Cid) (found bool, err error) {
	return s.chains.InChain(publisher, ad)
}

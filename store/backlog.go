package store

import "github.com/libp2p/go-libp2p/core/peer"

// AddPending records ads that are known but not applied yet. It ignores ads that are already done or are at or below
// the progress mark, and is idempotent. An ad stops being pending when it is committed, or when SetMark moves the
// progress mark past the ad.
func (s *Store) AddPending(publisher peer.ID, ads []AdRef) error {
	return s.chains.AddPending(publisher, ads)
}

// Backlog returns up to limit pending ads of a publisher, in ascending order. It returns only ads that are above the
// progress mark and whose position is greater than afterPos.
func (s *Store) Backlog(publisher peer.ID, afterPos Position, limit int) ([]PendingAd, error) {
	return s.chains.Backlog(publisher, afterPos, limit)
}

// SetTrouble stores the retry state of an ad that is pending or queued for reprocessing. The zero Trouble
// clears it. SetTrouble does nothing for any other ad.
func (s *Store) SetTrouble(publisher peer.ID, ad AdRef, trouble Trouble) error {
	return s.chains.SetTrouble(publisher, ad, trouble)
}

// AddScanned saves the state of a chain walk, which follows a publisher's chain backward from its head. It adds the
// visited ads as pending, like AddPending, and stores the point at which the walk resumes. The ads must be ordered
// newest first.
//
// resumePos is the position of the previous resume point, or 0 for a new walk. next is the new resume point, or nil if
// the walk has finished. A walk whose resume point is at or below the progress mark is also finished.
func (s *Store) AddScanned(publisher peer.ID, ads []AdRef, resumePos Position, next *Scan) error {
	return s.chains.AddScanned(publisher, ads, resumePos, next)
}

// Scans returns up to MaxListed unfinished chain walks of a publisher, newest first.
func (s *Store) Scans(publisher peer.ID) ([]Scan, error) { return s.chains.Scans(publisher) }

// SetScanTrouble stores the retry state of the chain walk that resumes at pos. The zero Trouble clears it.
// SetScanTrouble does nothing if there is no such walk.
func (s *Store) SetScanTrouble(publisher peer.ID, pos Position, trouble Trouble) error {
	return s.chains.SetScanTrouble(publisher, pos, trouble)
}

// DropScan deletes the saved state of an unfinished chain walk, so that the walk is not resumed. pos is the position at
// which it would resume. The ads that the walk has found so far still wait to be applied. DropScan does nothing if
// there is no such walk.
func (s *Store) DropScan(publisher peer.ID, pos Position) error {
	return s.chains.DropScan(publisher, pos)
}

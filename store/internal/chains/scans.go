package chains

import (
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// AddScanned saves the state of a chain walk, which follows a publisher's chain backward from its head. It adds the
// visited ads as pending, like AddPending, and stores the point at which the walk resumes. The ads must be ordered
// newest first.
//
// resumePos is the position of the previous resume point, or 0 for a new walk. next is the new resume point, or nil if
// the walk has finished. A walk whose resume point is at or below the progress mark is also finished.
func (c *Store) AddScanned(publisher peer.ID, ads []rows.AdRef, from rows.Position, next *rows.Scan) error {
	return c.s.Change("add scanned ads of", publisher, func(t *state.Tx) error { return AddScanned(t, publisher, ads, from, next) })
}

// AddScanned is like Store.AddScanned, but runs within a transaction.
func AddScanned(t *state.Tx, pub peer.ID, ads []rows.AdRef, from rows.Position, next *rows.Scan) error {
	if err := checkScanned(ads, next); err != nil {
		return err
	}
	if err := checkQuota(t, pub, ads); err != nil {
		return err
	}
	if err := PlaceLoans(t, pub, ads); err != nil {
		return err
	}
	if err := cancelMisplacedFill(t, pub, ads); err != nil {
		return err
	}
	if err := addVisited(t, pub, ads); err != nil {
		return err
	}
	return MoveScan(t, pub, from, next)
}

// checkQuota returns exchange.ErrQuotaFull if the store has no room to record the ads.
func checkQuota(t *state.Tx, pub peer.ID, ads []rows.AdRef) error {
	if len(ads) == 0 || !t.State.Quota.Full() {
		return nil
	}
	if len(ads) == 1 {
		if admitted, err := AdmitsFork(t, pub, ads[0].Prev); admitted || err != nil {
			return err
		}
	}
	return exchange.ErrQuotaFull
}

// addVisited is like QueuePending for ads that are ordered newest first. Usually no rows exist at the positions of these
// ads. addVisited checks this with a range scan, which is cheaper than a point read for each ad.
func addVisited(t *state.Tx, pub peer.ID, ads []rows.AdRef) error {
	if len(ads) == 0 {
		return nil
	}
	w := t.Progress(pub)
	lowest, highest := ads[len(ads)-1].Pos, ads[0].Pos
	if w.Passed(lowest) {
		return QueuePending(t, pub, ads)
	}
	for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixPending} {
		if *w.Count(prefix) == 0 {
			continue
		}
		start, end := rows.PeerPosKey(prefix, pub, lowest), rows.KeyEnd(rows.PeerPosKey(prefix, pub, highest))
		used, err := collectRows(engine.Scan, t.Batch, start, end, 1, rows.DecodeAd)
		if err != nil {
			return err
		}
		if len(used) > 0 {
			return QueuePending(t, pub, ads)
		}
	}
	for _, ad := range ads {
		// Committing the ad will look for this row. Cache the fact that it does not exist, to save that read.
		t.Batch.NoteMissing(rows.PeerPosKey(rows.PrefixAbove, pub, ad.Pos))
		if err := putPending(t, pub, ad, false); err != nil {
			return err
		}
	}
	return nil
}

func checkScanned(ads []rows.AdRef, next *rows.Scan) error {
	if err := rows.CheckRefs(ads); err != nil {
		return err
	}
	for i := range ads[min(1, len(ads)):] {
		if ads[i+1].Pos >= ads[i].Pos {
			return fmt.Errorf("scanned ads must have decreasing positions, "+
				"but position %d follows %d: %w", ads[i+1].Pos, ads[i].Pos, rows.ErrInvalid)
		}
	}
	if next == nil {
		return nil
	}
	if err := rows.CheckRef(rows.AdRef{Ad: next.Next, Pos: next.Pos}); err != nil {
		return err
	}
	if next.Depth < 0 {
		return fmt.Errorf("scan of depth %d: %w", next.Depth, rows.ErrInvalid)
	}
	if n := len(ads); n > 0 && next.Pos >= ads[n-1].Pos {
		return fmt.Errorf("the scan's next position %d must be below the last scanned "+
			"position %d: %w", next.Pos, ads[n-1].Pos, rows.ErrInvalid)
	}
	return nil
}

// MoveScan advances a chain walk. It deletes the resume point at oldPos, and stores newScan as the new resume point. If
// newScan is nil, the walk has finished.
func MoveScan(t *state.Tx, pub peer.ID, oldPos rows.Position, newScan *rows.Scan) error {
	if _, err := deleteRow(t, rows.PrefixScan, pub, oldPos); err != nil {
		return err
	}
	if newScan == nil || t.Progress(pub).Passed(newScan.Pos) {
		if oldPos != 0 {
			recheckMove(t, pub)
		}
		return nil
	}
	known, err := hasRow(t, rows.PrefixScan, pub, newScan.Pos)
	if err != nil {
		return err
	}
	return setRow(t, rows.PrefixScan, pub, newScan.Pos, known, newScan)
}

// recheckMove asks the background task to check whether a publisher's checkpoint can now move to a new branch. An unfinished chain walk
// or a pending ad can block that move, so recheckMove is called when a walk ends or fails, and when an ad fails.
func recheckMove(t *state.Tx, pub peer.ID) {
	if t.Progress(pub).Above > 0 {
		t.ScheduleMove(pub)
	}
}

// Scans returns up to MaxListed unfinished chain walks of a publisher, newest first.
func (c *Store) Scans(publisher peer.ID) (scans []rows.Scan, err error) {
	if w, ok := c.cachedProgress(publisher); ok && w.Scans == 0 {
		return nil, nil
	}
	err = c.s.ReadSnapshot("list scans of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher)
		if err == nil {
			scans, err = ListScans(r, publisher, w)
		}
		return err
	})
	return scans, err
}

// ListScans is like Scans, but reads from r. w must be the publisher's progress row, as read from r.
func ListScans(r engine.Reader, pub peer.ID, w rows.Progress) ([]rows.Scan, error) {
	if w.Scans == 0 {
		return nil, nil
	}
	start, end := rows.PeerPosKey(rows.PrefixScan, pub, w.Mark.Pos+1), rows.KeyEnd(rows.PeerKey(rows.PrefixScan, pub))
	if w.Scans > records.MaxListed {
		return collectRows(engine.ScanBack, r, start, end, records.MaxListed, decodeScan)
	}
	// Each time a walk advances, it deletes its previous row, which leaves a Pebble tombstone at a higher position.
	// Scan in ascending order to avoid iterating over these tombstones.
	scans, err := collectRows(engine.Scan, r, start, end, int(w.Scans), decodeScan)
	slices.Reverse(scans)
	return scans, err
}

func decodeScan(k, v []byte) (rows.Scan, error) {
	_, pos, err := rows.ParsePeerPosKey(rows.PrefixScan, k)
	if err != nil {
		return rows.Scan{}, err
	}
	w, err := rows.Decode[rows.Scan](v)
	w.Pos = pos
	return w, err
}

// SetScanTrouble stores the retry state of the chain walk that resumes at pos. The zero Trouble clears it.
// SetScanTrouble does nothing if there is no such walk.
func (c *Store) SetScanTrouble(publisher peer.ID, pos rows.Position, trouble rows.Trouble) error {
	return c.s.Change("change scan of", publisher, func(t *state.Tx) error {
		w, ok, err := engine.GetRow(t.Batch, rows.PeerPosKey(rows.PrefixScan, publisher, pos), rows.Decode[rows.Scan])
		if err != nil || !ok {
			return err
		}
		w.Trouble = trouble
		recheckMove(t, publisher)
		return setRow(t, rows.PrefixScan, publisher, pos, true, &w)
	})
}

// DropScan deletes the saved state of an unfinished chain walk, so that the walk is not resumed. pos is the position at
// which it would resume. The ads that the walk has found so far still wait to be applied. DropScan does nothing if
// there is no such walk.
func (c *Store) DropScan(publisher peer.ID, pos rows.Position) error {
	return c.s.Change("change scan of", publisher, func(t *state.Tx) error { return MoveScan(t, publisher, pos, nil) })
}

// maxExaminedAds limits the pending ads that HasReadRemovals examines.
const maxExaminedAds = 1024

// HasReadRemovals reports whether the store has applied all removals in the interval (after, last], even if the checkpoint has not passed
// the interval. A walk applies removals as it reads them, so two conditions suffice:
//
//   - Every ad in the interval has been read.
//   - Every pending ad in the interval is known not to be a removal. That is known once an attempt to fetch the ad's entries has failed,
//     because a removal has no entries.
func HasReadRemovals(r engine.Reader, pub peer.ID, w rows.Progress, after, last rows.Position) (bool, error) {
	scans, err := ListScans(r, pub, w)
	if err != nil || slices.ContainsFunc(scans, func(s rows.Scan) bool { return after < s.Pos && s.Pos < last }) {
		return false, err
	}
	pending, err := listAds(r, rows.PrefixPending, pub, max(after, w.Mark.Pos), clampLimit(maxExaminedAds, w.Pending))
	mayBeRemoval := func(ad rows.PendingAd) bool {
		return ad.Pos <= last && !rejected.ConcernsEntries(ad.Trouble.Reason)
	}
	return len(pending) < maxExaminedAds && !slices.ContainsFunc(pending, mayBeRemoval), err
}

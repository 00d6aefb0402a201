package chains

import (
	"cmp"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A chain can fork. A publisher that restores a backup continues from an older ad, and a publisher that has lost its chain starts a new
// chain. The ads of the new branch get positions above all known positions, so they take precedence over the ads of the old branch. A
// branch is recognized only if its fork point is at or below the checkpoint:
//
//	pos  1  2  3  4  5  6  7
//	     ✓──✓──✓──✓──·        old branch
//	        └─────────────✓──✓ new branch: its first ad follows 2, not the checkpoint at 4
//
// The checkpoint moves to the new branch and skips the rest of the old branch. Pending ads of the old branch are moved to the
// reprocessing queue, so that they are still applied. An unfinished walk along the old branch keeps the checkpoint from moving, but only
// until the walk has failed twice: the publisher may no longer have those ads, so the walk might never finish.

// afterGap reports whether an ad follows a gap in the chain. A gap arises when an operator gives up on fetching the ad's predecessors,
// and is recorded by making the ad its own predecessor. The checkpoint advances to the ad when all known older ads have been processed.
func afterGap(ad rows.AdRef) bool { return ad.Prev.Equals(ad.Ad) }

// startsBranch reports whether an ad beyond the checkpoint is the first ad of a new branch.
func startsBranch(t *state.Tx, pub peer.ID, ad rows.AdRef) (bool, error) {
	mark := t.Progress(pub).Mark
	if begins := !ad.Prev.Defined() || afterGap(ad); begins || !mark.Ad.Defined() {
		return begins, nil
	}
	before, known, err := LedgerEntry(t, pub, ad.Prev)
	return known && before.Pos <= mark.Pos, err
}

// AdmitsFork reports whether Record accepts a single ad that follows point, even if the quota is full. That requires that the
// publisher has ranges, and that the ad is known to abandon the checkpoint. point is undefined for the first ad of a chain.
func AdmitsFork(t *state.Tx, pub peer.ID, point cid.Cid) (bool, error) {
	a, w := t.Publisher(pub).Assignment, t.Progress(pub)
	if len(a.Ranges)+len(a.Spans) == 0 || !w.Mark.Ad.Defined() || !t.State.Quota.HasRoomForFork() {
		return false, nil
	}
	// Admit only a fork that is certain. A store that has not read all older ads can walk past the real fork point without recognizing it.
	// The walk then ends at the start of the chain or at the end of a copied range, which only appears to be the fork point. The start of
	// the chain therefore counts only if the store has ingested the chain from its first ad. Any other point must be above the slots,
	// because the slots hold the copied ranges that the store has not read.
	if !point.Defined() {
		return a.Continued == "" && len(a.Ranges) > 0 && !a.Ranges[0].From.Defined(), nil
	}
	entry, known, err := LedgerEntry(t, pub, point)
	return known && entry.Pos < w.Mark.Pos && rows.IsAboveSlots(entry.Pos, w.Epoch), err
}

// requeueOldBranch prepares the checkpoint to jump to the given ad, which starts a new branch. The jump would skip the pending ads of the
// old branch, so requeueOldBranch moves them to the reprocessing queue. It returns false if the checkpoint cannot jump yet.
func requeueOldBranch(t *state.Tx, pub peer.ID, ad rows.AdRef) (bool, error) {
	w := t.Progress(pub)
	from := func(prefix byte) []byte { return rows.PeerPosKey(prefix, pub, w.Mark.Pos+1) }
	if w.Scans > 0 {
		scans, err := collectRows(engine.Scan, t.Batch, from(rows.PrefixScan), rows.PeerPosKey(rows.PrefixScan, pub, ad.Pos), 0, decodeScan)
		if err != nil || slices.ContainsFunc(scans, func(s rows.Scan) bool { return s.Trouble.Attempts <= 1 || afterGap(ad) }) {
			return false, err
		}
	}
	if w.Pending == 0 {
		return true, nil
	}
	limit := cmp.Or(t.State.Config.MoveRows, maxAdsPerMove)
	pending, err := collectRows(engine.Scan, t.Batch, from(rows.PrefixPending), rows.PeerPosKey(rows.PrefixPending, pub, ad.Pos),
		limit+1, rows.DecodeAd)
	if err != nil || len(pending) == 0 || afterGap(ad) {
		return err == nil && len(pending) == 0, err
	}
	for _, row := range pending {
		err = errors.Join(err, deleteExistingRow(t, rows.PrefixPending, pub, row.Pos),
			setRow(t, rows.PrefixAgain, pub, row.Pos, false, &row))
	}
	if len(pending) > limit {
		t.ScheduleMove(pub)
	}
	return len(pending) <= limit, err
}

// pendingForkPoint looks for new branches that the store has read, but to which the checkpoint has not moved yet. It returns the position
// of their oldest fork point, or rows.MaxPosition if there is no such branch. It reads the rows of all ads beyond the checkpoint.
func pendingForkPoint(t *state.Tx, pub peer.ID) (rows.Position, error) {
	w, oldest := t.Progress(pub), rows.MaxPosition
	for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixPending} {
		if *w.Count(prefix) == 0 {
			continue
		}
		previous := w.Mark.Pos
		start, end := rows.PeerPosKey(prefix, pub, w.Mark.Pos+1), rows.KeyEnd(rows.PeerKey(prefix, pub))
		err := engine.Scan(t.Batch, start, end, func(k, v []byte) error {
			ad, err := decodeRef(k, v)
			// Two ads with consecutive positions were read by the same walk, so there is no fork between them.
			isConsecutive := ad.Pos == previous+1
			previous = ad.Pos
			if err != nil || isConsecutive {
				return err
			}
			point, err := forkPointOf(t, pub, ad)
			oldest = min(oldest, point)
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return oldest, nil
}

// forkPointOf returns the position of the fork point if the ad starts a new branch, and otherwise rows.MaxPosition. An ad starts a branch
// if the store has read other ads whose positions lie between the ad and its predecessor.
func forkPointOf(t *state.Tx, pub peer.ID, ad rows.AdRef) (rows.Position, error) {
	below, err := NewestReadBelow(t.Batch, pub, t.Progress(pub), ad.Pos)
	if err != nil || below.Ad == ad.Prev || afterGap(ad) {
		return rows.MaxPosition, err
	}
	if !ad.Prev.Defined() {
		return 0, nil
	}
	prev, known, err := LedgerEntry(t, pub, ad.Prev)
	if !known || prev.Pos >= below.Pos {
		return rows.MaxPosition, err
	}
	return prev.Pos, err
}

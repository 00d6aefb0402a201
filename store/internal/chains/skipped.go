package chains

import (
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// During a freeze or after a handoff, the store skips the content of ads, but its checkpoint still advances over them. This file
// determines which of the skipped ads are still missing once the store accepts content again.

// queueIsSkippedContent reports whether the reprocessing queue consists of exactly those skipped ads whose content is still missing.
func queueIsSkippedContent(w rows.Requests) bool {
	hasOthers := w.All != nil || w.Fill != nil || w.Follow != nil
	return w.Skipped != nil && !hasOthers && w.Phase == rows.Applying
}

// advanceReportedProgress advances the reported checkpoint to the ad just before the oldest skipped ad that is still missing. Without
// this, one ad that cannot be fetched would keep the store from reporting the older ads, although it has applied them.
func advanceReportedProgress(t *state.Tx, pub peer.ID) error {
	w, progress := t.Requests(pub), t.Progress(pub)
	if !queueIsSkippedContent(w) || w.Skipped.Floor.Pos >= progress.Mark.Pos {
		return nil
	}
	oldest, err := ListRefs(t.Batch, rows.PrefixAgain, pub, w.Skipped.Floor.Pos, 1)
	if err != nil || len(oldest) == 0 {
		return err
	}
	floor := rows.Stand{Ad: progress.Mark.Ad, Pos: progress.Mark.Pos, Height: progress.Height}
	if oldest[0].Pos <= progress.Mark.Pos {
		if !oldest[0].Prev.Defined() {
			return nil
		}
		entry, known, err := LedgerEntry(t, pub, oldest[0].Prev)
		if err != nil || !known || entry.Pos <= w.Skipped.Floor.Pos || entry.Pos >= oldest[0].Pos {
			return err
		}
		floor = rows.Stand{Ad: oldest[0].Prev, Pos: entry.Pos, Height: t.Publisher(pub).Runs.At(entry.Pos).Height}
	} else {
		// All missing ads are beyond the real checkpoint, so the reported checkpoint can advance to the real one. That would be wrong if
		// the real checkpoint were on an abandoned branch, because the walk has not queued the skipped ads of such a branch. Looking for a
		// fork reads every row beyond the checkpoint, so if there are too many rows, do not advance.
		if progress.Above+progress.Pending > maxExaminedAds {
			return nil
		}
		if forkPoint, err := pendingForkPoint(t, pub); err != nil || forkPoint < floor.Pos {
			return err
		}
	}
	if floor.Height == 0 {
		// Do not report a checkpoint without a height. Either that ad is on an abandoned branch, or the chain's heights are unknown.
		return nil
	}
	w.Skipped = &rows.SkippedRequest{Floor: floor}
	return t.SetRequests(pub, w)
}

// FailedSkipped returns the skipped ads that are still missing, oldest first, if the store has tried and failed to fetch every one. It
// returns nil if some are untried or not yet queued, or if there are more than limit.
func FailedSkipped(r engine.Reader, pub peer.ID, w rows.Progress, request rows.Requests, limit uint64) ([]rows.AdRef, error) {
	if !queueIsSkippedContent(request) || w.Again > limit {
		return nil, nil
	}
	queued, err := listAds(r, rows.PrefixAgain, pub, request.Skipped.Floor.Pos, int(w.Again))
	var failed []rows.AdRef
	for _, ad := range queued {
		if ad.Trouble.Attempts == 0 {
			return nil, err
		}
		failed = append(failed, ad.AdRef)
	}
	return failed, err
}

// CountSkippedAbove counts the ads beyond a publisher's checkpoint whose content the store has skipped and not fetched since. It reads
// the ledger entry of each processed ad beyond the checkpoint.
func CountSkippedAbove(s *state.State, r engine.Reader, pub peer.ID, w rows.Progress) (skipped uint64, err error) {
	above, err := ListRefs(r, rows.PrefixAbove, pub, w.Mark.Pos, clampLimit(math.MaxInt32, w.Above))
	if err != nil {
		return 0, err
	}
	for _, ref := range above {
		st, _, err := readAdState(s, r, ref.Ad)
		if err != nil {
			return 0, err
		}
		if st.Verdict == rows.SkippedFrozen || st.Verdict == rows.Pending {
			skipped++
		}
	}
	return skipped, nil
}

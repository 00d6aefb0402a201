package chains

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// When an owner resumes after a freeze or a handoff, it must fetch the ads that it has skipped. Until then, the checkpoint that it
// reports (SkippedRequest.Floor) stays just before those ads, and so is older than its real checkpoint (Progress.Mark). In the meantime,
// the owner stores content between the two checkpoints, where no rows record the order of the ads:
//
//	✓ ✓ s s ✓ ✓ s s ✓ ✓ · ✓        ✓ applied    s skipped    · pending
//	  ▲ Floor         ▲ Mark
//
// This file tracks that content in state.Resumed, as runs of consecutive ads. If the owner freezes or hands the publisher off again, it
// records the runs as spans.

// maxResumedRuns limits the length of state.Resumed.Runs.
const maxResumedRuns = 64

// isResuming reports whether the store accepts a publisher's content, and has yet to fetch some ads that it has skipped.
func isResuming(t *state.Tx, pub peer.ID) bool {
	return t.Requests(pub).Skipped != nil && t.Takes(pub)
}

// NoteApplying adds an ad to state.Resumed if necessary. It must be called before an applied or superseded ad is passed to Done.
// addsContent is true if the ad has multihashes.
func NoteApplying(t *state.Tx, pub peer.ID, ad rows.AdRef, addsContent bool) {
	mark := t.Progress(pub).Mark
	staysAboveMark := ad.Pos > mark.Pos && ad.Prev != mark.Ad
	if isResuming(t, pub) && !staysAboveMark {
		addToRuns(t, pub, ad, addsContent)
	}
}

// notePassing updates state.Resumed, and must be called before the checkpoint advances to the given ad.
func notePassing(t *state.Tx, pub peer.ID, ad rows.AdRef) error {
	if !isResuming(t, pub) {
		return nil
	}
	mark, resumed := t.Progress(pub).Mark, &t.ChangePublisher(pub).Resumed
	if ad.Prev != mark.Ad {
		// The checkpoint crosses a fork or a gap. The tracked runs may not be on the current branch, so discard them.
		*resumed = state.Resumed{}
		return nil
	}
	if resumed.CompleteTo == mark.Pos {
		resumed.CompleteTo = ad.Pos
	}
	row, err := getAdRow(t, rows.PrefixAbove, pub, ad.Pos)
	if err != nil {
		return err
	}
	entry, _, _, err := Ledger(t, ad.Ad)
	if entry.Verdict == rows.Applied || entry.Verdict == rows.Superseded {
		addToRuns(t, pub, ad, entry.Verdict == rows.Applied && !rows.IsDoneRemoval(row))
	}
	return err
}

// noteStored is called when the ledger records the ad at pos as applied. It detects ads that were applied without being added to
// state.Resumed, for example by a merge. state.Resumed then no longer describes all content, which noteStored records by clearing
// Resumed.CompleteTo.
func noteStored(t *state.Tx, pub peer.ID, pos rows.Position) {
	if pos <= t.Progress(pub).Mark.Pos && isResuming(t, pub) && !isDescribed(t, pub, pos) {
		t.ChangePublisher(pub).Resumed.CompleteTo = 0
	}
}

// isDescribed reports whether the store already accounts for the ad at pos. That is the case if the ad is not newer than the reported
// checkpoint, or belongs to a borrowed range, a span or an element of Resumed.Runs.
func isDescribed(t *state.Tx, pub peer.ID, pos rows.Position) bool {
	p := t.Publisher(pub)
	isInRun := slices.ContainsFunc(p.Resumed.Runs, func(run rows.Span) bool { return run.Has(pos) })
	return isInRun || pos <= p.Requests.Skipped.Floor.Pos || p.Assignment.Borrows(pos) || p.Assignment.InSpan(pos)
}

// addToRuns adds an ad to Resumed.Runs, and joins it with the runs that directly precede and follow it. An ad without content can extend
// a run, but never starts a new one.
func addToRuns(t *state.Tx, pub peer.ID, ad rows.AdRef, hasContent bool) {
	if isDescribed(t, pub, ad.Pos) {
		return
	}
	p := t.ChangePublisher(pub)
	joined := rows.Span{Range: rows.Range{From: ad.Prev, To: ad.Ad}, First: ad.Pos, Last: ad.Pos}
	var others []rows.Span
	for _, run := range p.Resumed.Runs {
		switch {
		case run.Last <= p.Requests.Skipped.Floor.Pos:
		case run.To == ad.Prev:
			joined.From, joined.First = run.From, run.First
		case run.From == ad.Ad:
			joined.To, joined.Last = run.To, run.Last
		default:
			others = append(others, run)
		}
	}
	switch {
	case !hasContent && joined.First == joined.Last:
	case afterGap(ad) || len(others) >= maxResumedRuns:
		p.Resumed.CompleteTo = 0
	default:
		p.Resumed.Runs = append(others, joined)
	}
}

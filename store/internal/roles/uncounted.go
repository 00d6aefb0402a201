package roles

import (
	"slices"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Replicas are mostly compared by their checkpoints, and by the numbers of ads that they have applied. This file finds the ranges that
// those figures may omit. Another replica counts as containing such a range only if that replica's own ranges cover it.

// uncounted returns the value of Layout.Uncounted.
func (c chainRows) uncounted(known *state.Publisher) (uncounted []rows.Range, err error) {
	hasCheckpoint := c.progress.Mark.Ad.Defined()
	if !hasCheckpoint {
		isOpen := func(r rows.Range) bool { return !r.To.Defined() }
		uncounted = slices.DeleteFunc(slices.Clone(c.assignment.Ranges), isOpen)
	}
	hasFailed := func(scan rows.Scan) bool { return scan.Trouble.Attempts > 0 }
	isStuck := !hasCheckpoint || known.Info.LastError != "" || slices.ContainsFunc(c.scans, hasFailed)
	for _, s := range c.assignment.Spans {
		var isUncounted bool
		switch {
		case s.Last > c.progress.Epoch:
			isUncounted, err = c.includesMissingAds(s)
		case isStuck:
			// The span is from an earlier epoch. A store that is not stuck need not report it: either the span precedes the checkpoint, or
			// the store will read and count the span's ads again.
			isUncounted, err = c.mayFollowCheckpoint(s)
		}
		if err != nil {
			return nil, err
		}
		if isUncounted {
			uncounted = append(uncounted, s.Range)
		}
	}
	return uncounted, nil
}

// includesMissingAds reports whether a span was copied from another indexer, and includes ads that are pending or unread in this store.
func (c chainRows) includesMissingAds(s rows.Span) (bool, error) {
	if !s.Copied || s.Last <= c.progress.Mark.Pos {
		return false, nil
	}
	missing, err := c.nextMissing(max(s.First-1, c.progress.Mark.Pos))
	hidesStart := func(scan rows.Scan) bool { return scan.Pos == s.First-1 && scan.Next != s.From }
	return missing <= s.Last || slices.ContainsFunc(c.scans, hidesStart), err
}

// mayFollowCheckpoint reports whether a span of an earlier epoch may end beyond the checkpoint. That is possible until the checkpoint has
// passed the span's last ad in the current epoch.
func (c chainRows) mayFollowCheckpoint(s rows.Span) (bool, error) {
	entry, _, err := engine.GetRow(c.r, c.secret.LedgerKey(s.To), rows.Decode[rows.Ledger])
	return entry.Pos <= c.progress.Epoch || entry.Pos > c.progress.Mark.Pos, err
}

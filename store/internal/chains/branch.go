package chains

import (
	"cmp"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A publisher that restores a backup goes on from an older ad, and one that lost its chain
// begins another. The ads of the new branch have positions above all that is known, so they
// are newer than those of the old one. All that is before a branch is at or below the mark:
//
//	pos  1  2  3  4  5  6  7
//	     ✓──✓──✓──✓──·        old branch
//	        └─────────────✓──✓ new branch: its first ad follows 2, not the mark at 4
//
// The mark goes on with the new branch and passes over what is left of the old one. Pending
// ads are applied in spite of that, as if AddAgain had noted them. Walks are waited for until
// they have failed twice: a publisher that has left a branch may not have its ads any more.

// afterGap tells whether an operator gave up what is before an ad. Such an ad names itself as
// the one before. The mark passes it when all that is known below it is done.
func afterGap(ad rows.AdRef) bool { return ad.Prev.Equals(ad.Ad) }

// startsBranch tells whether an ad above the mark is the first of a branch.
func startsBranch(t *state.Tx, pub peer.ID, ad rows.AdRef) (bool, error) {
	mark := t.Progress(pub).Mark
	if begins := !ad.Prev.Defined() || afterGap(ad); begins || !mark.Ad.Defined() {
		return begins, nil
	}
	before, known, err := LedgerEntry(t, pub, ad.Prev)
	return known && before.Pos <= mark.Pos, err
}

// leaveBehind prepares the mark to pass over all that is between it and an ad. false: the mark
// has to wait.
func leaveBehind(t *state.Tx, pub peer.ID, ad rows.AdRef) (bool, error) {
	w := t.Progress(pub)
	from := func(prefix byte) []byte { return rows.PeerPosKey(prefix, pub, w.Mark.Pos+1) }
	if w.Scans > 0 {
		scans, err := collect(engine.Scan, t.Batch, from(rows.PrefixScan), rows.PeerPosKey(rows.PrefixScan, pub, ad.Pos), 0, decodeScan)
		if err != nil || slices.ContainsFunc(scans, func(s rows.Scan) bool { return s.Trouble.Attempts <= 1 || afterGap(ad) }) {
			return false, err
		}
	}
	if w.Pending == 0 {
		return true, nil
	}
	limit := cmp.Or(t.State.Config.MoveRows, moveRows)
	pending, err := collect(engine.Scan, t.Batch, from(rows.PrefixPending), rows.PeerPosKey(rows.PrefixPending, pub, ad.Pos), limit+1, rows.DecodeAd)
	if err != nil || len(pending) == 0 || afterGap(ad) {
		return err == nil && len(pending) == 0, err
	}
	for _, row := range pending {
		err = errors.Join(err, unset(t, rows.PrefixPending, pub, row.Pos), set(t, rows.PrefixAgain, pub, row.Pos, false, &row))
	}
	if len(pending) > limit {
		t.After(func() { finishLater(t.State, pub) })
	}
	return len(pending) <= limit, err
}

package convert

import (
	"errors"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

var outcomes = map[rows.Verdict]facts.Outcome{
	rows.Pending:       facts.Pending,
	rows.SkippedFrozen: facts.Pending,
	rows.Applied:       facts.Applied,
	rows.Superseded:    facts.Superseded,
	rows.Rejected:      facts.Rejected,
	rows.MarkedDone:    facts.Excluded,
}

// convertLedgerRow converts the outcome of one advertisement, unless it precedes a reset of its publisher's progress.
func (t *step) convertLedgerRow(k, v []byte) error {
	_, keyErr := rows.ParseHashKey(rows.PrefixLedger, k)
	w, err := rows.Decode[rows.Ledger](v)
	if err := errors.Join(keyErr, err); err != nil {
		return err
	}
	publisher, err := t.peerOf(w.Publisher)
	if err != nil || w.Pos <= t.Progress(publisher).Epoch {
		return err
	}
	plan, id := t.c.plans[publisher], idOfLedgerKey(k)
	e := facts.Entry{
		Op: facts.Inherited, Ad: id, Reason: w.Reason, StoredAt: timeOf(w.Time), Position: t.c.position(w.Pos),
		EndsWalk: w.Pos <= plan.Floor, IsCheckpoint: w.Pos == plan.Checkpoint.Pos && id == adID(t.State, plan.Checkpoint.Ad),
	}
	if e.Outcome, err = t.outcomeOf(publisher, id, w); err != nil {
		return err
	}
	if e.Outcome != outcomes[w.Verdict] {
		e.Reason, e.StoredAt = "", 0
	}
	if plan.Resync && w.Verdict == rows.Pending && w.Pos <= plan.Checkpoint.Pos {
		// The resync has overwritten the outcome. If the advertisement was imported, a migrated item has its content.
		e.Outcome = facts.Unknown
	}
	t.write(publisher, func(log *factlog.Tx) { log.Write(e) })
	return nil
}

// outcomeOf returns the real outcome of a ledger row. The old store does not update that row when it stops waiting for a pending
// advertisement, nor always when it queues one to be tried again.
func (t *step) outcomeOf(publisher peer.ID, id facts.AdID, w rows.Ledger) (facts.Outcome, error) {
	outcome, progress := outcomes[w.Verdict], t.Progress(publisher)
	if outcome == facts.Applied || outcome == facts.Superseded || w.Verdict == rows.SkippedFrozen {
		return outcome, nil
	}
	isListed := func(prefix byte, listed uint64) (bool, error) {
		if listed == 0 {
			return false, nil
		}
		row, _, err := engine.GetRow(t.Batch, rows.PeerPosKey(prefix, publisher, w.Pos), rows.Decode[rows.ListedAd])
		return adID(t.State, row.Ad) == id, err
	}
	if isQueued, err := isListed(rows.PrefixAgain, progress.Again); err != nil || isQueued {
		return facts.Pending, err
	}
	if outcome != facts.Pending {
		return outcome, nil
	}
	if isPassed(progress, w.Pos) {
		return facts.Excluded, nil
	}
	if isDone, err := isListed(rows.PrefixAbove, progress.Above); err != nil || isDone {
		return facts.Excluded, err
	}
	return facts.Pending, nil
}

// isPassed reports whether a position is at or below the old store's checkpoint, or precedes a reset of its progress.
func isPassed(w rows.Progress, pos rows.Position) bool { return pos <= max(w.Mark.Pos, w.Epoch) }

func idOfLedgerKey(key []byte) facts.AdID { return facts.AdID(key[1 : 1+facts.HashBytes]) }

// adID is like rows.KeySecret.AdID, but also understands the CIDs that old stores use to stand for a ledger key.
func adID(s *state.State, ad cid.Cid) facts.AdID {
	if !ad.Defined() {
		return facts.AdID{}
	}
	return idOfLedgerKey(s.KeySecret.LedgerKey(ad))
}

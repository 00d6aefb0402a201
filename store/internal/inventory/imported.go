package inventory

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// EstimatedHeight returns a publisher's checkpoint and its estimated height. ok is false if there is no checkpoint,
// or if the height is exact because it was counted from the first advertisement.
func (c Store) EstimatedHeight(publisher peer.ID) (mark cid.Cid, height uint64, ok bool) {
	p := c.s.Known(publisher)
	if c.s.Logs != nil {
		return p.Progress.Mark.Ad, p.Progress.Height, c.s.Logs.IsPartial(publisher)
	}
	return p.Progress.Mark.Ad, p.Progress.Height, hasEstimatedHeight(p)
}

// hasEstimatedHeight reports whether the store has only an estimate of a publisher's chain height. This happens when
// the publisher's checkpoint (progress mark) is set explicitly to an ad of unknown height. The heights of later ads are
// then unknown too.
func hasEstimatedHeight(p *state.Publisher) bool {
	return p.Progress.Mark.Ad.Defined() && p.Runs.At(p.Progress.Mark.Pos).Height == 0
}

// CorrectHeight replaces the estimated height of a publisher's checkpoint with the height that another indexer
// reports for the same advertisement. It does nothing if the given checkpoint is not the current one, or if the
// store is a frozen owner or has no role.
func (c Store) CorrectHeight(publisher peer.ID, mark cid.Cid, height uint64) error {
	return c.s.Change("correct the height of", publisher, func(t *state.Tx) error {
		role := t.Publisher(publisher).Assignment.Role
		reportsMark := role == rows.RoleHolder || role == rows.RoleOwner && t.Takes(publisher)
		progress := t.Progress(publisher)
		plausible := height > 0 && height <= uint64(rows.MaxPosition)/2
		if reportsMark && progress.Mark.Ad.Equals(mark) && plausible {
			t.ChangeProgress(publisher).Height = height
		}
		return nil
	})
}

// AddImportedAds records that another implementation applied these advertisements, and that
// their content was imported. It does not change the progress of any chain.
func (c Store) AddImportedAds(ads []cid.Cid) error {
	return c.s.Write("import advertisements", nil, func() error {
		_, err := c.s.Update(func(t *state.Tx) error {
			for _, ad := range ads {
				if rows.CheckCID("ad", ad) != nil {
					continue
				}
				if err := chains.NoteImported(t, t.State.KeySecret.LedgerKey(ad)); err != nil {
					return err
				}
			}
			return nil
		})
		return err
	})
}

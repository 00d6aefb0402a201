package roles

import (
	"cmp"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Closed is the point in a publisher's chain at which the store stopped ingesting, to hand the publisher off.
type Closed struct {
	Publisher  peer.ID
	rows.Stand       // the reported checkpoint at the handoff; Stand.Ad is undefined if there is none
	Err        error // ErrNotFound if the store is neither the current nor a former owner of the publisher
	// Spans lists the ranges after Stand.Ad that this store or an earlier owner has; see Takeover.Spans.
	Spans []rows.Range
}

// CloseRoles stops the ingestion of publishers, so that they can be handed off to another indexer. The store's role
// changes from owner to holder (former owner). Afterward no Put succeeds for their ads, even on existing writers. For a
// publisher that is already closed, CloseRoles returns the same result as before.
//
// Each publisher's last range ends at the progress that the store reports for the publisher. If the store is frozen,
// the range ends at the progress at the time of the freeze. When CloseRoles returns nil, the new role and all content
// up to that point are durable.
func (c *Store) CloseRoles(publishers []peer.ID, at time.Time) ([]Closed, error) {
	closed := make([]Closed, len(publishers))
	err := c.s.Administer("close", func() error {
		if err := claimLate(c.s, publishers); err != nil {
			return err
		}
		// Wait for running Puts before changing the roles. Any ad that is skipped because of the handoff is then newer than the reported
		// checkpoint, and is logged after the role change.
		var lenders []peer.ID
		before, err := updateWithSnapshot(c.s, func(t *state.Tx) error {
			result := engine.ErrStop
			for n, pub := range publishers {
				a := t.Publisher(pub).Assignment
				if a.Role == rows.RoleOwner {
					if t.Takes(pub) && claimsAtHandoff(t.Publisher(pub)) {
						lenders = append(lenders, pub)
					}
					if a, result = closeRole(t, a, at); result != nil {
						return result
					}
				}
				closed[n] = Closed{Publisher: pub, Stand: a.Stop, Spans: lendable(a)}
				if a.Role != rows.RoleHolder {
					closed[n] = Closed{Publisher: pub, Err: engine.ErrNotFound}
				}
			}
			return result
		})
		if err != nil {
			return err
		}
		defer before.Close() // it fails only if it is closed twice
		err = claim(c.s, before, lenders)
		for _, pub := range lenders {
			closed[slices.Index(publishers, pub)].Spans = lendable(c.s.Known(pub).Assignment)
		}
		for n := 0; n < len(closed) && err == nil; n++ {
			err = c.s.Read(closed[n].divideAtForks)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return closed, nil
}

func closeRole(t *state.Tx, a rows.Assignment, at time.Time) (_ rows.Assignment, err error) {
	pub := a.Publisher
	if err := chains.InterruptFetch(t, pub); err != nil {
		return a, err
	}
	a = t.Publisher(pub).Assignment
	a.Role, a.Time, a.Stop = rows.RoleHolder, at, t.Stand(pub)
	if t.State.Frozen.Load() { // the freeze has already set a.Above
		a.Stop = t.Publisher(pub).Info.Frozen
	} else {
		a.Claimed = false
		if a.Above, err = appliedBeyondCheckpoint(t, pub); err != nil {
			return a, err
		}
	}
	a = chains.ClosedAt(a, a.Stop, t.Progress(pub).Epoch)
	if err := t.Assign(a); err != nil {
		return a, err
	}
	// The store will ingest no more content from this publisher, so cancel any request to fetch skipped ads or to fill. Keep the other
	// requests, because they also apply removals and updates, which a holder still needs.
	w := t.Requests(pub)
	if w.IsEmpty() {
		return a, nil
	}
	w.Skipped, w.Fill = nil, nil
	return a, t.SetRequests(pub, w.Restarted())
}

// noteAbove updates Assignment.Above when the store freezes or unfreezes, if the store owns the publisher. On a freeze, it records
// whether any applied ad is newer than the reported checkpoint. This cannot be determined later, because the checkpoint keeps advancing
// over skipped ads during the freeze. On an unfreeze, it clears the field.
func noteAbove(t *state.Tx, a rows.Assignment, freezes bool) (err error) {
	if a.Role != rows.RoleOwner {
		return nil
	}
	var above []cid.Cid
	if freezes {
		above, err = appliedBeyondCheckpoint(t, a.Publisher)
	}
	if err != nil || len(a.Above)+len(above) == 0 {
		return err
	}
	a.Above, a.Claimed = above, false
	return t.Assign(a)
}

// appliedBeyondCheckpoint returns the value of Assignment.Above. If it cannot tell whether an ad beyond the reported checkpoint is
// applied, it treats the ad as applied.
func appliedBeyondCheckpoint(t *state.Tx, pub peer.ID) (ads []cid.Cid, err error) {
	if t.Publisher(pub).OnlySkipped && t.Requests(pub).Skipped != nil {
		return nil, nil
	}
	mark := t.Progress(pub).Mark
	newest, err := chains.NewestAd(t.Batch, rows.PrefixAbove, pub, mark.Pos, rows.MaxPosition+1)
	if err != nil {
		return nil, err
	}
	if t.Stand(pub).Pos < mark.Pos {
		return []cid.Cid{mark.Ad, cmp.Or(newest.Ad, mark.Ad)}, nil
	}
	limit := 1
	if t.Requests(pub).Skipped != nil {
		// Some of the processed ads beyond the checkpoint may have been skipped, so examining only the first is not enough. Search for an
		// ad that was applied.
		limit = maxCountedAds
	}
	done, err := chains.ListRefs(t.Batch, rows.PrefixAbove, pub, mark.Pos, limit)
	if err != nil {
		return nil, err
	}
	for n, ref := range done {
		entry, known, err := chains.LedgerEntry(t, pub, ref.Ad)
		skipped := known && (entry.Verdict == rows.SkippedFrozen || entry.Verdict == rows.Pending)
		if err != nil || !skipped || n+1 == limit {
			return []cid.Cid{ref.Ad, newest.Ad}, err
		}
	}
	return nil, nil
}

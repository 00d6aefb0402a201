package roles

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Closed is the point in its chain at which a publisher was closed for handoff.
type Closed struct {
	Publisher  peer.ID
	rows.Stand           // Ad is undefined if the store has no ad of the publisher
	Applied    []cid.Cid // always empty: the next owner ingests everything above Stand
	Err        error     // ErrNotFound if the store neither owns nor holds the publisher
}

// CloseRoles implements store.Store.CloseRoles.
func (c *Store) CloseRoles(publishers []peer.ID, at time.Time) ([]Closed, error) {
	closed := make([]Closed, len(publishers))
	err := c.s.Administer("close", func() error {
		// Wait for running Puts, as setFrozen does. An ad that is skipped because its publisher is closed is
		// then always above the reported progress, and follows this change in the log.
		return c.s.UpdateWithoutPuts(func(t *state.Tx) error {
			result := engine.ErrStop
			for n, pub := range publishers {
				a := t.Publisher(pub).Assignment
				if a.Role == rows.RoleOwner {
					if a, result = closeRole(t, a, at); result != nil {
						return result
					}
				}
				closed[n] = Closed{Publisher: pub, Stand: a.Stop}
				if a.Role != rows.RoleHolder {
					closed[n] = Closed{Publisher: pub, Err: engine.ErrNotFound}
				}
			}
			return result
		})
	})
	if err != nil {
		return nil, err
	}
	return closed, nil
}

func closeRole(t *state.Tx, a rows.Assignment, at time.Time) (_ rows.Assignment, err error) {
	pub := a.Publisher
	a.Role, a.Time, a.Stop = rows.RoleHolder, at, t.Stand(pub)
	if t.State.Frozen.Load() { // the freeze has already set a.Above
		a.Stop = t.Publisher(pub).Info.Frozen
	} else if a.Above, err = doneAbove(t, pub); err != nil {
		return a, err
	}
	a = a.Ended(a.Stop)
	// The reported progress is now final, so cancel the requests for skipped ads and for a backfill. A Follow
	// request is kept.
	if w := t.Revisit(pub); !rows.EmptyRevisit(w) {
		w.Skipped, w.Fill, w.Copied, w.Walked, w.Floor, w.Top = false, false, w.Copied && w.Follow, false, rows.Stand{}, rows.AdRef{}
		w.Number++
		if err := t.SetRevisit(pub, w); err != nil {
			return a, err
		}
	}
	return a, t.Assign(a)
}

// noteAbove updates Assignment.Above for an owned publisher when the store freezes or unfreezes. On a freeze,
// it records whether the store has content above the reported progress. This cannot be determined later,
// because the progress mark continues to advance over skipped ads. On an unfreeze, it clears the field.
func noteAbove(t *state.Tx, a rows.Assignment, freezes bool) (err error) {
	if a.Role != rows.RoleOwner {
		return nil
	}
	var above []cid.Cid
	if freezes {
		above, err = doneAbove(t, a.Publisher)
	}
	if err != nil || len(a.Above)+len(above) == 0 {
		return err
	}
	a.Above = above
	return t.Assign(a)
}

// doneAbove returns one ad above a publisher's reported progress whose content this store may have, or nil if
// there is none.
func doneAbove(t *state.Tx, pub peer.ID) (ads []cid.Cid, err error) {
	mark := t.Progress(pub).Mark
	if t.Stand(pub).Pos < mark.Pos {
		return []cid.Cid{mark.Ad}, nil
	}
	refs, err := chains.ListRefs(t.Batch, rows.PrefixAbove, pub, mark.Pos, 1)
	for _, ref := range refs {
		ads = append(ads, ref.Ad)
	}
	return ads, err
}

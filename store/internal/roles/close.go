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

// Closed is where a publisher was closed.
type Closed struct {
	Publisher  peer.ID
	rows.Stand           // Ad undefined: nothing is held
	Applied    []cid.Cid // empty: the next owner takes everything above
	Err        error     // ErrNotFound: neither owned nor held
}

// CloseRoles makes the store the holder of publishers that it owns: from then on no Put for
// their ads succeeds, not of writers already begun either. When it returns nil, that is on
// disk, with the end of the last range and the mark at which each publisher stood (the one of
// the freeze if the store is frozen), and so is everything up to the mark. Of publishers that
// the store holds already it returns the same again.
func (c *Store) CloseRoles(publishers []peer.ID, at time.Time) ([]Closed, error) {
	closed := make([]Closed, len(publishers))
	err := c.s.Administer("close", func() error {
		// As setLatch does, wait for Puts under way. So if an ad is skipped because its publisher is
		// closed, the ad is above the mark, and later in the log.
		c.s.Latch.Lock()
		defer c.s.Latch.Unlock()
		_, err := c.s.Update(func(t *state.Tx) error {
			result := engine.ErrStop
			for n, pub := range publishers {
				a := t.Publisher(pub).Assignment
				if a.Role == rows.RoleOwner {
					if a, result = closeRole(t, a, at); result != nil {
						return result
					}
				}
				if closed[n] = (Closed{Publisher: pub, Stand: a.Stop}); a.Role != rows.RoleHolder {
					closed[n] = Closed{Publisher: pub, Err: engine.ErrNotFound}
				}
			}
			return result
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return closed, nil
}

func closeRole(t *state.Tx, a rows.Assignment, at time.Time) (_ rows.Assignment, err error) {
	pub := a.Publisher
	a.Role, a.Time, a.Stop = rows.RoleHolder, at, t.Stand(pub)
	if t.State.Frozen.Load() { // the freeze has noted what was above
		a.Stop = t.Publisher(pub).Info.Frozen
	} else if a.Above, err = doneAbove(t, pub); err != nil {
		return a, err
	}
	a = a.Ended(a.Stop)
	// The new stand replaces the request for skipped and older ads; ads that are followed stay.
	if w := t.Revisit(pub); !rows.EmptyRevisit(w) {
		w.Skipped, w.Fill, w.Copied, w.Walked, w.Floor, w.Top = false, false, w.Copied && w.Follow, false, rows.Stand{}, rows.AdRef{}
		w.Number++
		if err := t.SetRevisit(pub, w); err != nil {
			return a, err
		}
	}
	return a, t.Assign(a)
}

// noteAbove notes, when the store freezes, whether it has content of an owned publisher above the
// mark: the mark goes on over skipped ads and would hide that content. When the freeze ends, noteAbove
// forgets that.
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

// doneAbove names one ad above a publisher's stand whose content this store may have; nil: there is none.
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

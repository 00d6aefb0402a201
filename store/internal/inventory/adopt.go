package inventory

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// batchSize is the number of publishers in one transaction.
const batchSize = 256

// Adoption holds the parameters of Adopt.
type Adoption struct {
	Time time.Time
	// Allowed reports whether the policy allows a peer. Other peers are not adopted.
	Allowed func(peer.ID) bool
	// Relayed tells Adopt to make the records stored for a storetheindex daemon items of their publishers' logs. It must be
	// false while such a daemon uses the store, because the daemon cannot read converted records.
	Relayed bool
}

// Adopt makes the store the owner of every publisher whose content it has without an assignment, and returns those
// publishers. It skips publishers that were deliberately given up with Store.Unassign or Store.Release. It also
// works on a frozen store. The assignments are durable when Adopt returns.
func (c Store) Adopt(ctx context.Context, a Adoption) (adopted []peer.ID, err error) {
	if adopted, err = c.adoptLogs(a); err != nil || !a.Relayed {
		return adopted, err
	}
	var providers []peer.ID
	err = c.eachProvider(ctx, math.MaxInt, func(provider, _ peer.ID, relayed bool) {
		if relayed && a.Allowed(provider) {
			providers = append(providers, provider)
		}
	})
	for _, provider := range providers {
		publisher, failure := convert.AdoptRelayed(ctx, c.reader, provider, a.Time, a.Allowed)
		if publisher != "" {
			adopted = append(adopted, publisher)
		}
		err = cmp.Or(err, failure)
	}
	return adopted, err
}

// adoptLogs is the part of Adopt that does not concern relayed records.
func (c Store) adoptLogs(a Adoption) (adopted []peer.ID, err error) {
	err = c.s.Administer("adopt publishers", func() error {
		candidates := slices.DeleteFunc(c.publishers(isAdoptable), func(id peer.ID) bool { return !a.Allowed(id) })
		for batch := range slices.Chunk(candidates, batchSize) {
			_, err := c.s.Update(func(t *state.Tx) (err error) {
				for _, id := range batch {
					err = errors.Join(err, t.Assign(rows.Assignment{Publisher: id, Role: rows.RoleOwner, Time: a.Time}))
				}
				return err
			})
			if err != nil {
				return err
			}
			adopted = append(adopted, batch...)
		}
		if len(adopted) == 0 {
			return engine.ErrStop
		}
		return nil
	})
	return adopted, err
}

// publishers returns the publishers that satisfy the predicate, in ascending order.
func (c Store) publishers(match func(*state.Publisher) bool) (ids []peer.ID) {
	c.s.View(func(v state.View) {
		for id, p := range v.Publishers() {
			if match(p) {
				ids = append(ids, id)
			}
		}
	})
	slices.Sort(ids)
	return ids
}

// isAdoptable reports whether Adopt may make the store the owner of a publisher. The store must know the publisher, which must
// be neither assigned nor released.
func isAdoptable(p *state.Publisher) bool {
	if p.Assignment.Role != 0 || p.IsReleased() {
		return false
	}
	return p.Progress.Chain() || p.Progress.Multihashes > 0 || len(p.Info.Addrs) > 0
}

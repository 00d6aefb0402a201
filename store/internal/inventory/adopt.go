package inventory

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Adoption makes the store the owner of a publisher whose content it already has. The store then claims one range of
// the publisher's chain, starting at the first advertisement.
//
// That claim is exact if the store has applied the chain from its first advertisement. Otherwise it is an
// approximation: an imported index may be missing the start of a chain, and may contain records that no chain provides
// any more. In that case the content is also recorded, under a unique name, as an "off-chain part". Other indexers
// cannot fetch an off-chain part from the publisher, so the pool lets this store delete it only after another indexer
// has copied it.

const (
	// batchSize is the number of publishers or records in one transaction.
	batchSize = 256
	// placeholderStride is the distance from rows.Progress.Epoch to the position of a placeholder ad (see
	// markOffChain). The positions in between stay free for older advertisements, as they do after a handoff.
	placeholderStride = rows.Position(1) << 32
)

// Adopt makes the store the owner of every publisher whose content it has without an assignment, and returns those
// publishers. It skips publishers that were deliberately given up with Store.Unassign or Store.Release. It also
// works on a frozen store. The assignments are durable when Adopt returns.
func (c Store) Adopt(ctx context.Context, a exchange.Adoption) (adopted []peer.ID, err error) {
	err = c.s.Administer("adopt publishers", func() error {
		if a.Relayed && !c.s.Config.Segments { // see convert.AdoptRelayed
			if adopted, err = c.adoptRelayed(ctx, a); err != nil {
				return err
			}
		}
		candidates := c.publishers(isAdoptable)
		candidates = slices.DeleteFunc(candidates, func(id peer.ID) bool { return !a.Allowed(id) })
		for batch := range slices.Chunk(candidates, batchSize) {
			if _, err := c.s.Update(func(t *state.Tx) error { return adoptAll(t, batch, a) }); err != nil {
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

// isAdoptable reports whether Adopt may make the store the owner of a publisher. The store must know the publisher, the
// publisher must have no assignment, and isReleased must be false.
func isAdoptable(p *state.Publisher) bool {
	if p.Assignment.Role != 0 || isReleased(p) {
		return false
	}
	return p.Progress.Chain() || p.Progress.Multihashes > 0 || len(p.Info.Addrs) > 0
}

// isReleased reports whether Store.Release has ended a publisher's assignment, and the store has recorded no ad of that
// publisher since.
func isReleased(p *state.Publisher) bool {
	return p.Assignment.Role == 0 && p.Progress.Epoch > 0 && !p.Progress.Chain()
}

func adoptAll(t *state.Tx, publishers []peer.ID, a exchange.Adoption) error {
	for _, id := range publishers {
		p := t.Publisher(id)
		hasNoPosition := !p.Progress.Chain() && p.Progress.Multihashes > 0
		if t.State.Logs == nil && (hasEstimatedHeight(p) || hasNoPosition) {
			if err := markOffChain(t, id, a); err != nil {
				return err
			}
		}
		if err := becomeOwner(t, id, a); err != nil {
			return err
		}
	}
	return nil
}

// becomeOwner makes the store the owner of a publisher for which it has no role yet.
func becomeOwner(t *state.Tx, id peer.ID, a exchange.Adoption) error {
	assignment := rows.Assignment{Publisher: id, Role: rows.RoleOwner, Time: a.Time}.WithRange(rows.Range{}, 0)
	if p := t.Publisher(id); t.Committed().Frozen() && (p.Progress.Mark.Pos > p.Info.Frozen.Pos || p.Progress.Above > 0) {
		// The store is frozen, and has ads that are newer than its progress at the freeze. Record one of them in
		// Assignment.Above. The freeze did this only for the publishers that the store owned at the time.
		above, err := chains.ListRefs(t.Batch, rows.PrefixAbove, id, p.Progress.Mark.Pos, 1)
		if err != nil {
			return err
		}
		newest := append(above, p.Progress.Mark)[0]
		assignment.Above = append(assignment.Above, newest.Ad)
	}
	return t.Assign(assignment)
}

// markOffChain records that other indexers cannot fetch this store's content of a publisher from the chain, and must
// copy it from this store instead. All of that content gets one name (see RoleState.OffChainParts).
//
// Handoffs and copies identify content by the advertisement at which it ends. If nothing is known about the chain,
// markOffChain therefore sets the progress mark to a placeholder advertisement. When the publisher later serves its
// chain, the store treats the chain as a new branch and keeps the older content.
func markOffChain(t *state.Tx, id peer.ID, a exchange.Adoption) error {
	if progress := t.Progress(id); !progress.Chain() {
		mark := rows.AdRef{Ad: exchange.NewPlaceholder(), Pos: progress.Epoch + placeholderStride}
		if err := chains.PlaceMark(t, id, mark); err != nil {
			return err
		}
		if t.Committed().Frozen() {
			info := t.Publisher(id).Info
			info.Frozen = t.Stand(id)
			if err := t.SetInfo(id, info); err != nil {
				return err
			}
		}
	}
	end := t.Stand(id).Ad
	if t.Committed().Frozen() {
		end = t.Publisher(id).Info.Frozen.Ad
	}
	p := t.ChangePublisher(id)
	p.Runs = p.Runs.WithLeft([]rows.ChainID{a.NamePart(end)})
	return nil
}

// RelayedProviders returns the providers that have relayed records, and that allowed accepts.
func (c Store) RelayedProviders(ctx context.Context, allowed func(peer.ID) bool) (providers []peer.ID, err error) {
	err = c.eachProvider(ctx, math.MaxInt, func(provider, _ peer.ID, relayed bool) {
		if relayed && allowed(provider) {
			providers = append(providers, provider)
		}
	})
	return providers, err
}

// adoptRelayed converts the relayed records (see store.Store.Relay) of all allowed providers into ordinary records, and
// returns the publishers of those records.
func (c Store) adoptRelayed(ctx context.Context, a exchange.Adoption) (adopted []peer.ID, err error) {
	providers, err := c.RelayedProviders(ctx, a.Allowed)
	if err != nil {
		return nil, err
	}
	for _, provider := range providers {
		publisher, err := c.convert(ctx, provider, a)
		if err != nil {
			return nil, err
		}
		if publisher != "" {
			adopted = append(adopted, publisher)
		}
	}
	return adopted, nil
}

// convert turns the records that store.Store.Relay has stored for a provider into ordinary records of the provider's
// publisher, and returns the publisher. It returns an empty ID, and changes nothing, if the publisher is blocked or was
// unassigned. The assignment is written before the records, so the conversion can be interrupted and repeated.
func (c Store) convert(ctx context.Context, provider peer.ID, a exchange.Adoption) (publisher peer.ID, err error) {
	_, err = c.s.Update(func(t *state.Tx) error {
		if publisher, err = records.RegisterRelayed(t, provider); err != nil {
			return err
		}
		role := t.Publisher(publisher).Assignment.Role
		if role == rows.RoleLeft || !a.Allowed(publisher) {
			return engine.ErrStop
		}
		if err := markOffChain(t, publisher, a); err != nil || role != 0 {
			return err
		}
		return becomeOwner(t, publisher, a)
	})
	if errors.Is(err, engine.ErrStop) {
		return "", nil
	}
	var next []byte
	for more := true; more && err == nil; more = next != nil {
		if err = ctx.Err(); err != nil {
			break
		}
		_, err = c.s.Update(func(t *state.Tx) (err error) {
			next, err = records.ConvertRelayed(t, provider, publisher, next, batchSize, func(rows.Record) {})
			return err
		})
	}
	return publisher, err
}

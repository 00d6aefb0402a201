package roles

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Indexers that cannot share a log hand a publisher off at a checkpoint, as storetheindex does. One stops there and keeps its content, and
// the other ingests the advertisements that follow.

// CloseRoles stops the ingestion of publishers, so that they can be handed off to another indexer. The store's role changes from owner to
// holder. Afterward no upload of their advertisements succeeds. CloseRoles ignores the publishers that the store does not own.
//
// If the store is frozen, it hands off at the checkpoint of the time of the freeze. When CloseRoles returns nil, the new role and all
// content up to that point are durable.
func (c *Store) CloseRoles(publishers []peer.ID, at time.Time) error {
	closeAll := func(t *state.Tx) error {
		for _, publisher := range publishers {
			p := t.Publisher(publisher)
			a := p.Assignment
			if a.Role != rows.RoleOwner {
				continue
			}
			a.Role, a.Time, a.Stop = rows.RoleHolder, at, p.Progress.Stand()
			if c.s.Frozen.Load() {
				a.Stop = p.Info.Frozen
			}
			if err := t.Assign(a); err != nil {
				return err
			}
		}
		return nil
	}
	if err := c.s.Administer("close", func() error { return c.s.UpdateWithoutPuts(closeAll) }); err != nil {
		return err
	}
	return chains.Refresh(c.chains)
}

// Takeover describes a publisher that another indexer is handing off.
type Takeover struct {
	Publisher, From peer.ID
	Time            time.Time

	// Mark is the handoff point: this store ingests the advertisements that follow it. If it is undefined, that is the whole chain.
	Mark      cid.Cid
	Providers []records.Provider
}

func (o Takeover) check() error {
	if len(o.From) > rows.MaxPeerBytes {
		return rows.CheckPeer("indexer", o.From)
	}
	if o.Mark.Defined() {
		if err := rows.CheckCID("advertisement", o.Mark); err != nil {
			return err
		}
	}
	for _, p := range o.Providers {
		if err := records.CheckProvider(p); err != nil {
			return err
		}
	}
	return nil
}

// TakeOver durably makes the store the owner of a publisher that another indexer is handing off. It is idempotent, and returns ErrFrozen
// while the store is frozen. If the store has read any of the chain before, it also ingests the advertisements up to the handoff point,
// because those may remove its content.
func (c *Store) TakeOver(o Takeover) error {
	err := c.acceptMore("take over", []peer.ID{o.Publisher}, func(t *state.Tx, _ int) error { return takeOver(t, o) })[0]
	if err == nil && o.Mark.Defined() {
		err = c.reader.TakeOver(o.Publisher, o.Mark)
	}
	if err != nil {
		return err
	}
	return chains.Refresh(c.chains) // it also makes the handoff point durable
}

// takeOver writes the role and the providers.
func takeOver(t *state.Tx, o Takeover) error {
	if err := o.check(); err != nil {
		return err
	}
	if p := t.Publisher(o.Publisher); p.Assignment.Role == rows.RoleOwner && (p.Progress.Chain() || !o.Mark.Defined()) {
		return engine.ErrStop
	}
	for _, p := range o.Providers {
		if err := records.TakeOverProvider(t, p); err != nil {
			return err
		}
	}
	return t.Assign(rows.Assignment{Publisher: o.Publisher, Continued: o.From, Role: rows.RoleOwner, Time: o.Time})
}

package pool

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// A discard is an ordinary drop with a quorum of one. The member withdraws its promise and then asks the
// others, so no combination of discards can delete the last replica. The checks here only tell the operator early.

// discard is an order that replaces the planned one, until the member has withdrawn its replica.
type discard struct {
	indexer peer.ID
	order   roleops.Order
}

// CheckDiscard returns an error unless an indexer has a replica of a publisher, and other indexers promise to keep all of it.
func CheckDiscard(members []Seen, indexer, publisher peer.ID) error {
	_, err := discardOrder(members, indexer, publisher)
	return err
}

func discardOrder(members []Seen, indexer, publisher peer.ID) (roleops.Order, error) {
	order := roleops.Order{Publisher: publisher, Quorum: placement.Quorum{Members: 1, Zones: 1}, Disown: true}
	var own *admin.Log
	var others []segment.Report
	isUp := false
	for _, m := range members {
		if m.Facts == nil || m.Facts.Role(publisher) == nil {
			continue
		}
		switch log := m.Facts.Role(publisher).Log; {
		case m.ID() == indexer:
			own, isUp = log, !m.Missing
		case log != nil && !m.Missing && !m.Facts.IsDamaged() && m.State != StateDraining:
			order.Others, others = append(order.Others, m.ID()), append(others, log.Report)
		}
	}
	if own == nil {
		return order, fmt.Errorf("%w: indexer %s has no segments of publisher %s", admin.ErrNotFound, indexer, publisher)
	}
	if !isUp {
		return order, fmt.Errorf("%w: indexer %s does not respond, or cannot write", admin.ErrUnavailable, indexer)
	}
	hasOwner := false
	for i, other := range others {
		hasOwner = hasOwner || other.Role == segment.Owner
		others[i] = placement.CaughtUp(other, own.Report)
	}
	if !hasOwner || !placement.Covers(others, own.Report) {
		return order, fmt.Errorf("%w: indexer %s must keep its replica of %s: the other indexers that work, and are not draining, "+
			"do not have all of it", admin.ErrRefused, indexer, publisher)
	}
	order.Drop = slices.SortedFunc(maps.Keys(own.Segments), segment.ID.Compare)
	order.Drop = order.Drop[:min(len(order.Drop), roleops.MaxOrderedSegments)]
	return order, nil
}

// Discard orders an indexer to drop its log and its segments of a publisher, and waits until it has withdrawn them.
func (p *Planner) Discard(ctx context.Context, indexer, publisher peer.ID) error {
	if err := p.startDiscard(indexer, publisher); err != nil {
		return err
	}
	defer func() {
		p.registry.mu.Lock()
		defer p.registry.mu.Unlock()
		delete(p.discards, publisher)
		p.registry.requestPlan()
	}()
	for range wait.Ticks(ctx, 10*pollCheckInterval) {
		if p.hasWithdrawn(indexer, publisher) {
			return nil
		}
	}
	return fmt.Errorf("%w: indexer %s has not confirmed the request", admin.ErrUnavailable, indexer)
}

func (p *Planner) startDiscard(indexer, publisher peer.ID) error {
	if active, _ := p.cfg.Active(); !active {
		return fmt.Errorf("%w: this assigner is on standby; repeat the command at the active one", admin.ErrRefused)
	}
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	if _, isRunning := p.discards[publisher]; isRunning {
		return fmt.Errorf("%w: another replica of the publisher is being discarded", admin.ErrRefused)
	}
	order, err := discardOrder(p.registry.snapshots(time.Now()), indexer, publisher)
	if err == nil {
		p.discards[publisher] = discard{indexer, order}
		p.registry.requestPlan()
	}
	return err
}

// hasWithdrawn reports whether a member has stopped promising its log or any segment.
func (p *Planner) hasWithdrawn(indexer, publisher peer.ID) bool {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	n := p.registry.byID(indexer)
	if n == nil {
		return false
	}
	role := n.facts.Role(publisher)
	if role == nil || role.Log == nil || role.Log.Role == segment.LeavingOwner {
		return true
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(role.Log.Segments)), func(h segment.Holding) bool { return h.IsLeaving })
}

// withDiscards returns the orders of a plan, in which each discard replaces all orders for its indexer. The caller holds Registry.mu.
func (p *Planner) withDiscards(planned map[peer.ID][]roleops.Order) map[peer.ID][]roleops.Order {
	orders := make(map[peer.ID][]roleops.Order)
	for _, publisher := range slices.Sorted(maps.Keys(p.discards)) {
		d := p.discards[publisher]
		orders[d.indexer] = append(orders[d.indexer], d.order)
	}
	for indexer, list := range planned {
		if orders[indexer] == nil {
			orders[indexer] = list
		}
	}
	return orders
}

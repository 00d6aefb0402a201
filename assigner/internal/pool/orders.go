package pool

import (
	"context"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// repeatOrdersAfter is the interval at which a member gets the same orders again. It keeps them only in memory.
const repeatOrdersAfter = roleops.OrdersValidFor / 6

// orderBook collects the work of a plan into one order for each indexer and publisher.
type orderBook struct {
	pool   *placement.Pool
	orders map[peer.ID]map[peer.ID]*roleops.Order // by indexer and publisher
	sizes  map[peer.ID]int                        // see roleops.MaxOrderedSegments
}

// ordersOf returns each indexer's orders, sorted by publisher. The caller holds mu.
func (reg *Registry) ordersOf(d plan.Decision) map[peer.ID][]roleops.Order {
	if d.IsOnHold {
		return nil
	}
	b := orderBook{pool: d.Pool, orders: make(map[peer.ID]map[peer.ID]*roleops.Order), sizes: make(map[peer.ID]int)}
	for _, s := range d.Work {
		b.add(s)
	}
	for _, c := range d.Censuses {
		b.order(c.Reader, c.Publisher).Census = reg.censusOf(c)
	}
	all := make(map[peer.ID][]roleops.Order, len(b.orders))
	for indexer, orders := range b.orders {
		for _, publisher := range slices.Sorted(maps.Keys(orders)) {
			all[indexer] = append(all[indexer], *orders[publisher])
		}
	}
	return all
}

// censusOf adds to a census what the lost members last knew of the chain. The caller holds mu.
func (reg *Registry) censusOf(c plan.Census) *roleops.Census {
	census := &roleops.Census{Available: c.Available, Replicated: c.Replicated}
	for _, lost := range c.Lost {
		n := reg.byID(lost.ID)
		if n == nil { // it has been removed since the plan began
			continue
		}
		if role := n.facts.Role(c.Publisher); role != nil && role.Log != nil {
			member := roleops.LostMember{ID: lost.ID, Remains: role.Log.Remains, HasUnknownItems: lost.HasUnknownItems}
			isOutdated := n.facts.Node.Started.IsZero() // the role is not from a poll
			member.WasReading = role.Log.Duty != placement.Follow || isOutdated && role.Role == admin.RoleOwner
			census.Lost = append(census.Lost, member)
		}
	}
	return census
}

// order returns the order to which a step is to be added. If the indexer has too many, the result is discarded, and a later plan repeats
// the step.
func (b *orderBook) order(indexer, publisher peer.ID) *roleops.Order {
	if b.sizes[indexer] == roleops.MaxOrderedSegments {
		return new(roleops.Order)
	}
	b.sizes[indexer]++
	if b.orders[indexer] == nil {
		b.orders[indexer] = make(map[peer.ID]*roleops.Order)
	}
	order := b.orders[indexer][publisher]
	if order == nil {
		order = &roleops.Order{Publisher: publisher, Quorum: b.pool.Quorum(publisher)}
		for _, m := range b.pool.Members {
			if _, keeps := m.Reports[publisher]; keeps && m.ID != indexer && !m.IsDown {
				order.Others = append(order.Others, m.ID)
			}
		}
		b.orders[indexer][publisher] = order
	}
	return order
}

func (b *orderBook) add(s placement.Step) {
	switch order := b.order(s.Member, s.Publisher); s.Verb {
	case placement.Disown:
		order.Disown = true
	case placement.Copy:
		source := slices.IndexFunc(b.pool.Members, func(m placement.Member) bool { return m.ID == s.Source })
		items := b.pool.Members[source].Reports[s.Publisher].Segments[s.Segment].Items
		if other := slices.Index(order.Others, s.Source); other >= 0 { // an order that is to be discarded lists no members
			order.Copies = append(order.Copies, roleops.Copy{Segment: s.Segment, Source: uint(other), Items: items, Bytes: s.Bytes})
		}
	case placement.Abandon:
		order.Abandon = append(order.Abandon, s.Segment)
	case placement.Drop:
		order.Drop = append(order.Drop, s.Segment)
	}
}

// setOrders replaces the orders for all members. The caller holds Registry.mu.
func (ex *Executor) setOrders(byIndexer map[peer.ID][]roleops.Order) {
	for _, n := range ex.registry.members {
		if n.facts == nil || reflect.DeepEqual(n.steps.orders, byIndexer[n.facts.ID]) {
			continue
		}
		n.steps.orders = byIndexer[n.facts.ID]
		wait.Wake(n.steps.ordersChanged)
	}
}

// sendOrders sends a member its orders whenever they change, until ctx is canceled.
func (ex *Executor) sendOrders(ctx context.Context, n *Member) {
	var failures wait.Streak
	hasOrders := false // the member may have orders from this assigner
	for wait.Or(ctx, repeatOrdersAfter, n.steps.ordersChanged) {
		if !wait.For(ctx, ex.untilDiscovered(n, nil, time.Now())) {
			return
		}
		active, _ := ex.cfg.Active()
		ex.registry.mu.Lock()
		orders, client, isUp := n.steps.orders, n.indexer, n.up()
		ex.registry.mu.Unlock()
		if !active || !isUp || len(orders) == 0 && !hasOrders {
			continue
		}
		ex.mapWriter.introduce(ctx, n)
		callCtx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
		err := client.SetOrders(callCtx, orders)
		cancel()
		hasOrders = err != nil || len(orders) > 0
		if level := failures.Level(err, slog.LevelInfo); err != nil && ctx.Err() == nil {
			ex.cfg.Logger.Log(ctx, level, "cannot send an indexer its copies and drops; will retry", "url", n.Name(), "err", err)
		}
	}
}

package pool

import (
	"context"
	"log/slog"
	"reflect"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// repeatOrdersAfter is the interval at which a member gets the same orders again. It keeps them only in memory.
const repeatOrdersAfter = roleops.OrdersValidFor / 6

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
		keeper, isKeeper := client.(admin.RangeKeeper)
		if !active || !isUp || !isKeeper || len(orders) == 0 && !hasOrders {
			continue
		}
		ex.mapWriter.distributeMap(ctx, ex.mapWriter.hasUnmappedMember) // the orders name other members
		callCtx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
		err := keeper.SetOrders(callCtx, orders)
		cancel()
		hasOrders = err != nil || len(orders) > 0
		if level := failures.Level(err, slog.LevelInfo); err != nil && ctx.Err() == nil {
			ex.cfg.Logger.Log(ctx, level, "cannot send an indexer its copies and drops; will retry", "url", n.Name(), "err", err)
		}
	}
}

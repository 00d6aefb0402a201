package replication

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/internal/replicas/verdicts"
	"github.com/signpost-index/signpost/store"
)

// emptyFor is how long a holder keeps a role without items. The assigner needs that time to order a copy again.
const emptyFor = 2 * time.Second

// dropper carries out the orders to drop segments and logs (rule 6), and ends the roles of holders that have nothing left.
type dropper struct {
	m *Member
	// withdrawn has the orders whose withdrawals are durable.
	withdrawn map[peer.ID]withdrawal
	// empty has the time since which each holder has had no items. It is current up to the position changes.
	empty   map[peer.ID]time.Time
	changes changetrack.Position
}

type withdrawal struct {
	roleops.Order
	at time.Time
}

func (d *dropper) run(ctx context.Context) {
	d.withdrawn, d.empty = make(map[peer.ID]withdrawal), make(map[peer.ID]time.Time)
	for wait.Or(ctx, wait.Aligned(time.Second), d.m.dropSoon) {
		orders := d.m.currentOrders()
		for _, order := range slices.AppendSeq(d.m.takeOutgrown(), maps.Values(orders)) {
			if _, isWaiting := d.withdrawn[order.Publisher]; !isWaiting && (order.Disown || len(order.Drop) > 0) {
				d.withdraw(order)
			}
		}
		d.finish(ctx)
		d.releaseEmpty(ctx, orders)
	}
}

// giveUpLog makes the indexer a holder of a publisher as soon as one other member has its log, even if that leaves too few owners. A full
// store cannot follow a growing log, but a holder still applies its removals.
func (m *Member) giveUpLog(publisher peer.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outgrown[publisher] = true
	wait.Wake(m.dropSoon)
}

// takeOutgrown returns the orders that result from the calls of giveUpLog since its last call.
func (m *Member) takeOutgrown() (orders []roleops.Order) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for publisher := range m.outgrown {
		order := roleops.Order{Publisher: publisher, Disown: true, Quorum: placement.Quorum{Members: 1, Zones: 1}}
		for id, l := range m.links {
			if l.logs[publisher] != nil {
				order.Others = append(order.Others, id)
			}
		}
		orders = append(orders, order)
	}
	clear(m.outgrown)
	return orders
}

func (d *dropper) withdraw(order roleops.Order) {
	m, publisher := d.m, order.Publisher
	report, err := m.logs.Report(publisher)
	order.Disown = order.Disown && report.Role != segment.Holder
	order.Drop = slices.DeleteFunc(slices.Clone(order.Drop), func(id segment.ID) bool {
		return report.Segments[id].Have == 0 && !report.Segments[id].IsIncoming
	})
	if err != nil || order.Quorum.Members < 1 || !order.Disown && len(order.Drop) == 0 {
		return // the order may be older than an earlier drop
	}
	if order.Disown {
		err = m.logs.WithdrawLog(publisher)
	}
	if err == nil && len(order.Drop) > 0 {
		err = m.logs.Withdraw(publisher, order.Drop)
	}
	if err != nil {
		m.cfg.Log.Debug("cannot withdraw a promise; will retry", "publisher", publisher, "err", err)
		order.Others = nil // no member then approves, which undoes a partial withdrawal
	}
	d.withdrawn[publisher] = withdrawal{Order: order, at: time.Now()}
	m.ActivityChanged(publisher)
}

// finish asks the other members about the withdrawals of which all frontends have learned, and deletes what enough of them promise.
func (d *dropper) finish(ctx context.Context) {
	var due []roleops.Order
	wanted := make(map[peer.ID][]peer.ID)
	for publisher, w := range d.withdrawn {
		if time.Since(w.at) >= holdings.ReleaseNoticeDelay {
			due = append(due, w.Order)
			for _, member := range w.Others {
				wanted[member] = append(wanted[member], publisher)
			}
		}
	}
	if len(due) == 0 {
		return
	}
	pool := d.m.survey(ctx, wanted)
	dropped := admin.Transfer{Kind: admin.TransferDrop}
	for _, order := range due {
		if err := d.m.drop(ctx, pool, order, &dropped); err != nil {
			d.m.cfg.Log.Debug("cannot finish a drop; will retry", "publisher", order.Publisher, "err", err)
			continue
		}
		delete(d.withdrawn, order.Publisher)
	}
	d.m.noteFinished(dropped)
}

// drop deletes what the members of a pool promise to keep, and renews the promise for the rest. It adds what it has deleted to sum.
func (m *Member) drop(ctx context.Context, pool *placement.Pool, order roleops.Order, sum *admin.Transfer) (err error) {
	m.roleChanges.Lock()
	defer m.roleChanges.Unlock()
	publisher := order.Publisher
	if m.role(publisher) == 0 {
		return nil
	}
	own, err := m.logs.Report(publisher)
	if err != nil {
		return err
	}
	defer m.ActivityChanged(publisher)
	defer m.renewWants(publisher)
	approval := pool.ApproveWith(order.Quorum, m.cfg.Self, publisher, own)
	defer func() {
		if err == nil {
			addDropped(sum, publisher, own, approval)
		}
	}()
	if len(approval.Drop) > 0 {
		if observer := verdicts.ObserverOf(ctx); observer != nil {
			observer.Deleting(publisher)
		}
		err = m.logs.Drop(publisher, approval.Drop)
		m.cfg.Log.Log(ctx, slog.LevelDebug, "dropped surplus segments", "publisher", publisher, "segments", len(approval.Drop), "err", err)
	}
	if len(approval.Keep) > 0 {
		err = errors.Join(err, m.logs.Promise(publisher, approval.Keep))
	}
	switch {
	case approval.KeepLog:
		return errors.Join(err, m.logs.Own(publisher))
	case approval.DropLog:
		err = errors.Join(err, m.logs.DropLog(publisher))
	}
	if err == nil && m.logs.Head(publisher).IsHolder {
		err = m.cfg.Store.Hold([]peer.ID{publisher})
	}
	return err
}

// repairRole completes or undoes the change of a role that a restart has interrupted.
func (m *Member) repairRole(publisher peer.ID) {
	head, role := m.logs.Head(publisher), m.role(publisher)
	var err error
	switch {
	case role == store.RoleOwner && head.IsHolder:
		err = m.cfg.Store.Hold([]peer.ID{publisher})
	case role == store.RoleOwner && (head.IsLeaving || !m.logs.Exists(publisher)):
		err = m.logs.Own(publisher)
	}
	var withdrawn []segment.ID
	for _, s := range m.logs.Segments(publisher) {
		if s.IsLeaving {
			withdrawn = append(withdrawn, s.ID)
		}
	}
	if len(withdrawn) > 0 {
		err = errors.Join(err, m.logs.Promise(publisher, withdrawn))
	}
	if err != nil {
		m.cfg.Log.Warn("cannot undo a drop that a restart has interrupted", "publisher", publisher, "err", err)
	}
}

// isEmptyHolder reports whether the indexer has the role of a holder, but no items.
func (m *Member) isEmptyHolder(publisher peer.ID) bool {
	if m.role(publisher) != store.RoleHolder {
		return false
	}
	report, err := m.logs.Report(publisher)
	for _, holding := range report.Segments {
		if holding.Items > 0 || holding.IsIncoming {
			return false
		}
	}
	return err == nil && report.Role == segment.Holder
}

func (d *dropper) releaseEmpty(ctx context.Context, orders map[peer.ID]roleops.Order) {
	m := d.m
	changes := m.cfg.Store.ChangeLog.Since(d.changes)
	if d.changes = changes.Next; changes.All {
		changes.Publishers = m.allPublishers()
	}
	for _, publisher := range changes.Publishers {
		if !m.isEmptyHolder(publisher) {
			delete(d.empty, publisher)
		} else if d.empty[publisher].IsZero() {
			d.empty[publisher] = time.Now()
		}
	}
	if len(d.empty) == 0 {
		return
	}

	m.roleChanges.Lock()
	defer m.roleChanges.Unlock()
	var due []peer.ID
	for publisher, since := range d.empty {
		isNeeded := len(orders[publisher].Copies) > 0 || m.copier.isCopying(publisher) || m.cfg.IsRestored(publisher)
		if time.Since(since) >= emptyFor && !isNeeded && m.isEmptyHolder(publisher) {
			due = append(due, publisher)
		}
	}
	if len(due) == 0 {
		return
	}
	// A publisher stays in the field empty until the change of its role has been noted, so a failure is retried.
	if _, err := m.cfg.Release(ctx, due); err != nil {
		m.cfg.Log.Debug("cannot end the roles that have no content; will retry", "err", err)
	}
}

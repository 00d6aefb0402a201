package poolapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// This file has the parts of the roles API for a pool that has segments.

// own makes the indexer an owner of publishers, and sets their errors.
func (k *Keeper) own(publishers []peer.ID, errs map[peer.ID]error) {
	if k.cfg.Store.Frozen() {
		for _, id := range publishers {
			errs[id] = store.ErrFrozen
		}
		return
	}
	for n, err := range k.cfg.Member.Own(publishers) {
		if errors.Is(err, store.ErrLogBusy) {
			err = fmt.Errorf("%w: %w", admin.ErrBusy, err)
		}
		errs[publishers[n]] = err
	}
}

// SetOrders implements admin.RangeKeeper.
func (k *Keeper) SetOrders(_ context.Context, orders []roleops.Order) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	if k.cfg.Member == nil {
		return admin.ErrNotSupported
	}
	k.cfg.Member.SetOrders(orders)
	return nil
}

// coverageOfLog is the part of coverageOf that depends on the store. A log that cannot be read promises nothing, and Unsure makes frontends
// need the indexer.
func (k *Keeper) coverageOfLog(st store.RoleState) *admin.CoveredPublisher {
	role := admin.PublisherRole{Publisher: st.Publisher, Role: apiform.Role(st.Role)}
	err := k.cfg.Member.Describe(&role)
	return &admin.CoveredPublisher{
		Publisher: role.Publisher, Role: role.Role, Log: role.Log, Mark: role.Mark, Height: role.Height, Unsure: err != nil,
		More:        role.Pending > 0 && !k.cfg.Store.Frozen(),
		Unreachable: k.cfg.Liveness.IsFailing(st.Publisher), Hidden: k.cfg.Liveness.IsInactive(st.Publisher),
		Releasing: k.notice.isNamed(st.Publisher),
	}
}

// addUnsharedLog adds the report of a member that has no index secret. No other member has its names, so none can stand in for it.
func (k *Keeper) addUnsharedLog(role *admin.PublisherRole) {
	report, err := k.cfg.Store.Reader.Logs.Report(role.Publisher)
	report.Role = segment.Owner // even if nothing has been read yet
	role.Log, role.Unsure = &admin.Log{Report: report, Duty: placement.Read}, role.Unsure || err != nil
}

package monitor

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/features/metering"
)

// This file decides whether a frozen or filling indexer needs action. Both are normal in a pool that has outgrown a machine, as long
// as other indexers have room.

// hasRoomRemedy starts the remedy of a frozen or filling indexer that needs no action.
const hasRoomRemedy = "no action is needed, because other indexers have room; optionally, "

// roomStatus is the state of the whole pool that the conditions of frozen and filling indexers depend on.
type roomStatus struct {
	needed    *health.Machines
	forGrowth *health.Machines // what the pool needs once the filling indexers are frozen
	// lacksReplicas is true if some publishers have too few owners or replicas.
	lacksReplicas bool
	partial       partialIndex
}

// roomOf returns the status of a pool with the given members. conditions are those of the assigner itself.
func (mon *Monitor) roomOf(members []pool.Seen, conditions []health.Condition) roomStatus {
	return roomStatus{
		partial:   mon.partialIndexOf(members),
		needed:    mon.Needed(members),
		forGrowth: mon.NeededForGrowth(members),
		lacksReplicas: slices.ContainsFunc(conditions, func(c health.Condition) bool {
			return c.Code == health.UnderReplicated || c.Code == health.AssignerNoRoom
		}),
	}
}

// rateFilling sets the severity and the remedy of a member's condition health.DiskFilling.
func (mon *Monitor) rateFilling(c *health.Condition, room roomStatus) {
	switch {
	case room.partial.isCovered:
		c.Severity, c.Remedy = health.Info, advice.CoveredByFallback
	case room.needed != nil:
		c.Remedy += "; or " + mon.AddIndexers(room.needed)
	case room.forGrowth != nil:
		c.Remedy += "; or, if the growth continues, " + mon.AddIndexers(room.forGrowth)
	default:
		c.Severity, c.Remedy = health.Info, hasRoomRemedy+c.Remedy
	}
}

// rateFrozen returns the severity and the remedy of a member's condition health.Frozen, to which conditionOf has given these texts.
func (mon *Monitor) rateFrozen(k pool.Seen, texts problemText, room roomStatus) (health.Severity, string) {
	resume := "resume ingestion with " + advice.PoolUnfreeze.With(k.Host())
	if texts == frozenFull || texts == frozenForFollowed {
		resume = advice.MakeRoom(string(k.Facts.Node.FrozenBy))
		if k.Facts.Node.FrozenBy != admin.FrozenByQuota { // any larger quota ends the freeze
			resume += advice.ResumesWithRoom
		}
	}
	removal := ""
	if texts == frozenFull || texts == frozenForFollowed {
		removal = metering.Removal(k.Facts.Node.LargestProviders, true)
	}
	switch {
	case room.partial.isCovered:
		return health.Info, advice.CoveredByFallback + "; optionally, " + resume
	case room.needed != nil:
		return health.Warning, resume + removal + "; or " + mon.AddIndexers(room.needed)
	case room.lacksReplicas && k.Facts.Owned() > 0: // its publishers cannot move, for example because they are pinned
		return health.Warning, resume + removal
	}
	return health.Info, hasRoomRemedy + resume + removal
}

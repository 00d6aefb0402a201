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
	unpin         advice.Text // how to unpin those that have no owner
	partial       partialIndex
}

// roomOf returns the status of a pool with the given members. conditions are those of the assigner itself.
func (mon *Monitor) roomOf(members []pool.Seen, conditions []health.Condition) roomStatus {
	return roomStatus{
		partial:   mon.partialIndexOf(members),
		unpin:     mon.UnpinRemedies(members),
		needed:    mon.Needed(members),
		forGrowth: mon.NeededForGrowth(members),
		lacksReplicas: slices.ContainsFunc(conditions, func(c health.Condition) bool {
			return c.Code == health.UnderReplicated || c.Code == health.AssignerNoRoom
		}),
	}
}

// rateFilling sets the severity and the remedy of a member's condition health.DiskFilling.
func (mon *Monitor) rateFilling(c *health.Condition, room roomStatus) {
	remedy := c.Commands.In(c.Remedy)
	switch {
	case room.partial.isCovered:
		c.Severity, remedy = health.Info, advice.Plain(advice.CoveredByFallback)
	case room.needed != nil:
		remedy = advice.Textf("%s; or %s", remedy, mon.AddIndexers(room.needed))
	case room.forGrowth != nil:
		remedy = advice.Textf("%s; or, if the growth continues, %s", remedy, mon.AddIndexers(room.forGrowth))
	default:
		c.Severity, remedy = health.Info, advice.Textf("%s%s", hasRoomRemedy, remedy)
	}
	c.Remedy, c.Commands = remedy.Unpack()
}

// rateFrozen returns the severity and the remedy of a member's condition health.Frozen, to which conditionOf has given these texts.
func (mon *Monitor) rateFrozen(k pool.Seen, texts problemText, room roomStatus) (health.Severity, advice.Text) {
	resume := advice.Textf("resume ingestion with %s", advice.PoolUnfreeze.With(k.Host()))
	var removal advice.Text
	if texts == frozenFull || texts == frozenForFollowed {
		makeRoom := advice.MakeRoom(string(k.Facts.Node.FrozenBy))
		if k.Facts.Node.FrozenBy != admin.FrozenByQuota { // any larger quota ends the freeze
			makeRoom += advice.ResumesWithRoom
		}
		resume, removal = advice.Plain(makeRoom), metering.Removal(k.Facts.Node.LargestProviders, true)
	}
	remedy := advice.Concat("; ", resume, removal)
	if k.Facts.Owned() > 0 {
		remedy = advice.Concat("; or ", remedy, room.unpin)
	}
	switch {
	case room.partial.isCovered:
		return health.Info, advice.Textf("%s; optionally, %s", advice.CoveredByFallback, resume)
	case room.needed != nil:
		return health.Warning, advice.Textf("%s; or %s", remedy, mon.AddIndexers(room.needed))
	case room.lacksReplicas && k.Facts.Owned() > 0: // its publishers cannot move, for example because they are pinned
		return health.Warning, remedy
	}
	return health.Info, advice.Textf("%s%s", hasRoomRemedy, remedy)
}

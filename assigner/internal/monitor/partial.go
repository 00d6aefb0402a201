package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fullness"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// This file rates a partial index: a pool that is meant to fill its quotas, and to leave the remaining content to a fallback. Being full
// then needs no action, unless the fallback fails, or cannot be expected to have the content that waits.

// partialIndex is the state of a partial index. It is zero for any other pool.
type partialIndex struct {
	// isFull is true if some indexer has used up its quota.
	isFull bool
	// isCovered is true if a working fallback has the content that the pool leaves out.
	isCovered bool
	// waiting lists the pool's own publishers whose advertisements no indexer stores.
	waiting []peer.ID
}

func (mon *Monitor) partialIndexOf(members []pool.Seen) (p partialIndex) {
	exists, works := mon.Frontends.Fallback(time.Now())
	if !exists || slices.ContainsFunc(members, hasOtherLimit) {
		return p
	}
	p.isFull = slices.ContainsFunc(members, func(m pool.Seen) bool { return m.State == pool.StateFrozen })
	for _, id := range mon.Pool.Planner.Outcome().Homeless {
		isOwn := !mon.FollowsAll || !mon.Admission(id).Listed
		if isOwn && !hasStoredAll(members, id) {
			p.waiting = append(p.waiting, id)
		}
	}
	p.isCovered = works && mon.FollowsAll && len(p.waiting) == 0
	return p
}

// hasOtherLimit reports whether something other than a quota has frozen a member, or will.
func hasOtherLimit(m pool.Seen) bool {
	if !m.Up || m.Resting {
		return false
	}
	if m.Facts.Frozen {
		return m.Facts.Node.FrozenBy != admin.FrozenByQuota
	}
	tightest, _ := fullness.Tightest(m.Facts.Node)
	return tightest.Kind != fullness.Quota
}

// hasStoredAll reports whether a member that follows the chain knows that the pool has stored all of a publisher's advertisements.
func hasStoredAll(members []pool.Seen, publisher peer.ID) bool {
	return slices.ContainsFunc(members, func(m pool.Seen) bool {
		if m.Facts == nil {
			return false
		}
		r := m.Facts.Role(publisher)
		if r == nil || r.Pending > 0 || r.Obstacles.Walking {
			return false
		}
		keepsLog := r.Log != nil && r.Log.Role != segment.Holder
		return (r.Role == admin.RoleOwner || keepsLog) && r.LeftOut == 0
	})
}

// isFullAsPlanned reports whether the pool is full, and that needs no action.
func (p partialIndex) isFullAsPlanned() bool { return p.isFull && p.isCovered }

// isConsequenceOfQuota reports whether a full partial index is bound to have a condition.
func isConsequenceOfQuota(code health.Code) bool {
	return slices.Contains([]health.Code{health.AssignerNoRoom, health.UnderReplicated, health.ZoneAtRisk, health.FollowBehind}, code)
}

// rate adjusts a condition of the assigner itself.
func (p partialIndex) rate(c *health.Condition) {
	switch {
	case !p.isFull || !isConsequenceOfQuota(c.Code):
	case p.isCovered:
		c.Severity, c.Remedy, c.Commands = health.Info, advice.CoveredByFallback, ""
	case c.Code == health.AssignerNoRoom:
		c.Severity = health.Warning
		if len(p.waiting) > 0 {
			c.Detail = fmt.Sprintf("the index is full, and the fallback may lack the new content of %s, such as %s",
				text.Count(len(p.waiting), "publisher"), p.waiting[0])
		}
	}
}

// neededMachines is like Controller.Needed, but returns nil if a fallback makes them unnecessary.
func (mon *Monitor) neededMachines(members []pool.Seen) *health.Machines {
	if mon.partialIndexOf(members).isCovered {
		return nil
	}
	return mon.Needed(members)
}

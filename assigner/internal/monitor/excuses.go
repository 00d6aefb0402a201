package monitor

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
)

// IsHarmless reports whether a present condition of the assigner needs no alert, because it is expected, or because another condition
// reports its cause; see health.Check.Harmless.
func (mon *Monitor) IsHarmless(code health.Code) bool {
	now := time.Now()
	switch {
	case isConsequenceOfQuota(code):
		p := mon.partialIndexOf(mon.Pool.Registry.Members(now))
		return p.isFullAsPlanned() || p.isFull && code == health.AssignerNoRoom // the freeze is then a warning
	case code == health.FrontendDown:
		return !slices.ContainsFunc(mon.Frontends.List(now, nil), func(f checkin.Frontend) bool {
			return f.State == checkin.Down && !mon.isMachineDown(f.Machine, now)
		})
	case code == health.AssignerDown:
		others := mon.Assigners()[1:]
		return len(others) > 0 && !slices.ContainsFunc(others, func(a discovery.Assigner) bool {
			return !mon.isMachineDown(text.Host(a.URL), now)
		})
	}
	return false
}

// isMachineDown reports whether health already reports the indexer at a pool port as unresponsive.
func (mon *Monitor) isMachineDown(address string, now time.Time) bool {
	return slices.ContainsFunc(mon.Pool.Registry.Members(now), func(m pool.Seen) bool {
		return text.Host(m.Admin) == address && !m.Up && !m.Joining && unresponsive(m)
	})
}

// rateDaemonsOfDownMachines makes the frontend and the assigner of a machine that is down part of that problem.
func (mon *Monitor) rateDaemonsOfDownMachines(all []health.Condition) {
	for i := range all {
		c := &all[i]
		isAboutAssigner := c.Code == health.AssignerDown || c.Code == health.AssignerSilent
		if isAboutAssigner && mon.IsHarmless(health.AssignerDown) || c.Code == health.FrontendDown && mon.IsHarmless(c.Code) {
			c.Severity, c.Remedy, c.Commands = health.Info, "no separate action is needed, because the whole machine is down", ""
		}
	}
}

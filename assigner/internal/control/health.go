package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
)

// maxListedIndexers limits the number of indexers that a health condition lists.
const maxListedIndexers = 5

// Checks returns the health checks of the pool.
func (ctl *Controller) Checks() []health.Check {
	return []health.Check{
		{Code: health.PoolNodeSilent, Look: ctl.unusableMembers},
		{Code: health.PoolFileStale, Look: ctl.Roster.Stale},
		{Code: health.AssignerNoRoom, Look: ctl.noRoom},
		{Code: health.PoolMapFailed, Look: ctl.Pool.WriteFailures},
		{Code: health.PolicyDiffers, Look: ctl.differingRules},
		{Code: health.DrainStuck, Look: ctl.stuckDrains},
		{Code: health.ComponentFailed, Look: ctl.unsavedIntents},
	}
}

func (ctl *Controller) unsavedIntents(time.Time) string {
	if err := ctl.Requests.Unsaved(); err != nil {
		return "the assigner cannot write its intents file, and relies on the replicas at the indexers: " + err.Error()
	}
	return ""
}

// unusableMembers describes the members that are unreachable, misconfigured, unwritable or in a crash loop. It omits members that
// may still be starting.
func (ctl *Controller) unusableMembers(now time.Time) string {
	var names []string
	broken := []pool.State{pool.StateCrashing, pool.StateUnwritable, pool.StateLost, pool.StateStandalone, pool.StateRefusing}
	for _, s := range ctl.Pool.Registry.Members(now) {
		if slices.Contains(broken, s.State) || !s.Joining && (s.State == pool.StateDown || s.State == pool.StateUnknown) {
			names = append(names, s.Trouble())
		}
	}
	return text.Some(names, maxListedIndexers, "; ")
}

// noRoom describes the publishers that no indexer can accept: their number, and the states of the indexers. It points
// out pinned publishers, because adding an indexer does not help them.
func (ctl *Controller) noRoom(now time.Time) string {
	last := ctl.Pool.Planner.Outcome()
	if last.Unplaced == 0 {
		return ""
	}
	members := ctl.Pool.Registry.Members(now)
	states := text.Tally(members, func(s pool.Seen) string { return string(s.State) })
	summary := []string{fmt.Sprintf("%s, such as %s", text.Count(last.Unplaced, "publisher"), last.Homeless[0])}
	summary = append(summary, "indexers: "+cmp.Or(states, "none"))
	for _, id := range last.HomelessExamples() {
		pins := ctl.Requests.Current().PinnedTo(id)
		var pinned []string
		for _, s := range members {
			if slices.Contains(s.Preset, id) || slices.Contains(pins, s.ID()) {
				pinned = append(pinned, s.Name()+" is "+string(s.State))
			}
		}
		if len(pinned) > 0 {
			summary = append(summary, fmt.Sprintf("%s is pinned, and %s", id, strings.Join(pinned, ", ")))
		}
	}
	return strings.Join(summary, "; ")
}

// stuckDrains describes the drains that cannot finish, or have stopped making progress.
func (ctl *Controller) stuckDrains(now time.Time) string {
	var details []string
	for _, m := range ctl.Pool.Registry.Members(now) {
		if detail := ctl.stuckDrain(m); detail != "" {
			details = append(details, detail)
		}
	}
	return text.Some(details, maxListedIndexers, "; ")
}

// stuckDrain returns why a member's drain is stuck, or "" if it is not.
func (ctl *Controller) stuckDrain(m pool.Seen) string {
	if content, _ := m.UnassignedContent(); content != "" && m.State == pool.StateDraining && m.Publishers() == 0 {
		return fmt.Sprintf("indexer %s: %s", m.Name(), content)
	}
	if m.Leaving.Stalled || ctl.Pool.Planner.Outcome().Stuck[m.ID()] > 0 {
		return fmt.Sprintf("indexer %s waits for %s", m.Name(), m.Leaving.Waiting)
	}
	return ""
}

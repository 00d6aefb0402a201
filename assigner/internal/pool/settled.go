package pool

import (
	"reflect"
	"slices"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// This file skips the periodic plans of a pool that needs no steps. Apart from rebalancing, the planner decides for each publisher
// whether it needs a step. If the last plan was empty and the members are unchanged, only publishers that have changed can need one.

// replanAfter returns the maximum interval between complete plans. It bounds the delay of rebalancing, and of releasing stale roles.
// Neither is urgent, so the interval grows with the cost of a plan.
func replanAfter(publishers int) time.Duration {
	return min(max(time.Duration(publishers)*30*time.Millisecond, time.Minute), 15*time.Minute)
}

// planInputs describes the pool at the time of the last plan.
type planInputs struct {
	planned time.Time
	empty   bool   // the plan had nothing to do, and nothing to wait for
	version uint64 // Registry.Version
	outline plan.View
	members []Seen // advances when their changes have been examined
}

// isEmpty reports whether a plan has nothing to do, and nothing to wait for.
func isEmpty(v plan.View, d plan.Decision) bool {
	toDo := len(d.Steps) + len(d.Work) + len(d.Censuses)
	return toDo+len(v.Busy)+len(d.Waits)+d.Unplaced+d.Unfilled.Publishers == 0 && len(WorkloadOf(d).Transfers) == 0
}

// outlineOf returns a view without the publishers, and without the figures that only affect where publishers are placed.
func outlineOf(v plan.View) plan.View {
	v.Wanted, v.Denied, v.Indexers = nil, nil, slices.Clone(v.Indexers)
	v.Own = nil
	for i := range v.Indexers {
		ix := &v.Indexers[i]
		ix.Held, ix.Room, ix.Stored, ix.Growth, ix.Lag = nil, 0, 0, 0, 0
		ix.SegmentRoom = 0
		ix.Spent = slices.Sorted(slices.Values(ix.Spent))
	}
	return v
}

// isSettled reports whether a new plan would be empty, like the last one. It assumes that no new publisher has been announced.
func (p *Planner) isSettled(now time.Time) bool {
	v, ok := p.changedView(now)
	return ok && isEmpty(v, plan.Decide(v))
}

// changedView returns the planner's input for the publishers that have changed since the last call or plan. It reports false if a
// complete plan is required.
func (p *Planner) changedView(now time.Time) (v plan.View, ok bool) {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	last := &p.inputs
	due := now.Sub(last.planned) >= replanAfter(p.last.Publishers)
	if due || !last.empty || last.version != p.registry.currentVersion() {
		return v, false
	}
	members := p.registry.snapshots(now)
	changed, all := Changed(last.members, members)
	if all || 2*len(changed) > p.last.Publishers {
		return v, false
	}
	last.members = members
	v = p.viewOf(now, nil, func(f *Facts) *Facts { return f.only(changed) })
	outline := outlineOf(v)
	outline.Moves = p.allowedMoves(v, now)
	return v, reflect.DeepEqual(outline, last.outline)
}

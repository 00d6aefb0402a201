package control

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/capacity"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/fullness"
)

// Needed returns the machines that a pool with the given members needs, or nil if it has enough.
func (ctl *Controller) Needed(members []pool.Seen) *health.Machines {
	return capacity.Needed(ctl.capacityOf(members, false))
}

// NeededForGrowth is like Needed, but assumes that the indexers that expect to freeze soon have done so.
func (ctl *Controller) NeededForGrowth(members []pool.Seen) *health.Machines {
	return capacity.Needed(ctl.capacityOf(members, true))
}

// capacityOf returns the input of capacity.Needed.
func (ctl *Controller) capacityOf(members []pool.Seen, afterGrowth bool) capacity.Pool {
	requests := ctl.Requests.Current()
	p := capacity.Pool{Replicas: ctl.Replication, WantedReplicas: ctl.WantedReplicas}
	for _, c := range requests.Copies {
		isPreset := func(m pool.Seen) bool { return slices.Contains(m.Preset, c.Publisher) }
		if len(requests.PinnedTo(c.Publisher)) == 0 && !slices.ContainsFunc(members, isPreset) { // a new machine would not get it
			p.Replicas = max(p.Replicas, c.Copies)
		}
	}
	for _, m := range members {
		f := m.Facts
		if f == nil {
			p.Indexers = append(p.Indexers, capacity.Indexer{Ingests: m.Awaited})
			continue
		}
		if requests.Drained(f.ID) {
			continue
		}
		lost := m.LostDisk || m.State == pool.StateLost
		frozen := f.Frozen && !m.Resting || afterGrowth && f.Node.NearFreeze
		ix := capacity.Indexer{Zone: f.Node.Zone, Ingests: !lost && !frozen}
		if v, ok := fullness.Tightest(f.Node); ok {
			ix.Size, ix.Used, ix.Room = v.Size, v.IndexBytes, v.Room
		}
		p.Indexers = append(p.Indexers, ix)
	}
	return p
}

// AddIndexers says how to add the given machines to this pool. If needed is nil, it says how to add one.
func (ctl *Controller) AddIndexers(needed *health.Machines) string {
	if needed == nil {
		return ctl.AddIndexer()
	}
	member, withToken := ctl.joinArguments()
	return ctl.Setup.AddIndexers(needed.Machines, needed.BytesEach, needed.Zones, member, withToken)
}

// addNeededIndexers says how to add the machines that the pool needs now, or one if it has enough.
func (ctl *Controller) addNeededIndexers() string {
	return ctl.AddIndexers(ctl.Needed(ctl.Pool.Registry.Members(time.Now())))
}

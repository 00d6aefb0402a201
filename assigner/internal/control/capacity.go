package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/capacity"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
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
	p := capacity.Pool{Replicas: ctl.Pool.Replicas(), WantedReplicas: max(ctl.WantedReplicas, ctl.Pool.WantedReplicas())}
	for _, c := range requests.Copies {
		isPreset := func(m pool.Seen) bool { return slices.Contains(m.Preset, c.Publisher) }
		isPinned := len(requests.PinnedTo(c.Publisher)) > 0 || slices.ContainsFunc(members, isPreset)
		if !isPinned && hasActivePublisher(members, c.Publisher) { // otherwise a new machine would not get it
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
		frozen := f.IsFrozenForFollowed() && !m.Resting || afterGrowth && f.Node.NearFreeze
		ix := capacity.Indexer{Zone: f.Node.Zone, Ingests: !lost && !frozen}
		if v, ok := fullness.Tightest(f.Node); ok {
			ix.Size, ix.Used, ix.Room = v.Size, v.IndexBytes, v.Room
		}
		p.Indexers = append(p.Indexers, ix)
	}
	outcome := ctl.Pool.Planner.Outcome()
	p.TakenZones = outcome.TakenZones
	unfilled := beyondRoom(outcome.Unfilled, usagePerByte(members)*storedPerEstimate(members), p.Indexers)
	p.Unplaced = unplacedParts(unfilled, p.Indexers)
	return p
}

// maxOverestimate is the factor by which the planner may take content to be larger than it is.
const maxOverestimate = 8

// beyondRoom returns the part of the unfilled content that needs further machines, with its size multiplied by scale. The planner's
// estimates are cautious, so it fills a machine with several copies in turn. Until it has finished, the real room counts.
func beyondRoom(unfilled plan.Unfilled, scale float64, members []capacity.Indexer) plan.Unfilled {
	if unfilled.Copying == 0 || unfilled.Bytes > maxOverestimate*unfilled.Copying {
		unfilled.Bytes = int64(float64(unfilled.Bytes) * scale)
		return unfilled
	}
	missing := int64(float64(unfilled.Bytes+unfilled.Copying) * scale)
	for _, ix := range members {
		if ix.Ingests {
			missing -= ix.Room
		}
	}
	if missing <= 0 {
		return plan.Unfilled{}
	}
	unfilled.Bytes = min(missing, int64(float64(unfilled.Bytes)*scale))
	return unfilled
}

// storedPerEstimate returns the ratio of the size of the members' stores to the estimate in their reports, but at most 1.
func storedPerEstimate(members []pool.Seen) float64 {
	var stored, estimated int64
	for _, m := range members {
		if m.Facts != nil && m.Facts.Node.SegmentBytes > 0 {
			stored += m.Facts.Node.StoredBytes
			estimated += m.Facts.Node.SegmentBytes
		}
	}
	if stored >= estimated {
		return 1
	}
	return float64(stored) / float64(estimated)
}

// hasActivePublisher reports whether some member has a role for a publisher, and does not hide it because it is unresponsive.
func hasActivePublisher(members []pool.Seen, publisher peer.ID) bool {
	return slices.ContainsFunc(members, func(m pool.Seen) bool {
		if m.Facts == nil {
			return false
		}
		role := m.Facts.Role(publisher)
		return role != nil && !role.Obstacles.Inactive
	})
}

// usagePerByte returns by how much a stored byte reduces the room of the members. That is more than one under a quota, which includes a
// reserve for compactions.
func usagePerByte(members []pool.Seen) float64 {
	var used, stored int64
	for _, m := range members {
		if m.Facts == nil {
			continue
		}
		if v, ok := fullness.Tightest(m.Facts.Node); ok {
			used += v.IndexBytes
			stored += m.Facts.Node.StoredBytes
		}
	}
	return max(float64(used)/float64(max(stored, 1)), 1)
}

// unplacedParts divides the content that fits on no indexer into parts that are small enough for any machine. Segments are small,
// so the content needs no machine that is larger than the members.
func unplacedParts(unfilled plan.Unfilled, members []capacity.Indexer) (parts []capacity.Part) {
	const partsPerMachine = 4
	if unfilled.Publishers == 0 {
		return nil
	}
	bytes, size := max(unfilled.Bytes, 1), int64(0)
	for _, ix := range members {
		if ix.Size > 0 && (size == 0 || ix.Size < size) {
			size = ix.Size
		}
	}
	step := cmp.Or(size/partsPerMachine, bytes)
	for ; bytes > 0 && len(parts) < partsPerMachine*len(members); bytes -= step {
		parts = append(parts, capacity.Part{Bytes: min(bytes, step), Missing: 1, Zones: unfilled.OtherZones})
	}
	return parts
}

// missingRoom returns how many bytes of an indexer's content the other members have no room for. The drains that are in progress use that
// room first.
func missingRoom(members []pool.Seen, leaving pool.Seen) int64 {
	own, ok := fullness.Tightest(leaving.Facts.Node)
	if !ok {
		return 0
	}
	var room int64
	for _, m := range members {
		if m.Facts == nil || m.ID() == leaving.ID() || m.State == pool.StateLost || m.State == pool.StateDrained {
			continue
		}
		v, ok := fullness.Tightest(m.Facts.Node)
		switch {
		case m.State == pool.StateDraining:
			room -= v.IndexBytes
		case m.Facts.IsFrozenForFollowed() && !m.Resting:
		case !ok:
			return 0
		default:
			room += v.Room
		}
	}
	return max(own.IndexBytes-max(room, 0), 0)
}

// AddIndexers says how to add the given machines to this pool. If needed is nil, it says how to add one.
func (ctl *Controller) AddIndexers(needed *health.Machines) advice.Text {
	if needed == nil {
		return ctl.AddIndexer()
	}
	return ctl.Setup.AddIndexers(needed.Machines, needed.BytesEach, needed.Zones, ctl.joinOptions())
}

// addNeededIndexers says how to add the machines that the pool needs now, or one if it has enough.
func (ctl *Controller) addNeededIndexers() advice.Text {
	return ctl.AddIndexers(ctl.Needed(ctl.Pool.Registry.Members(time.Now())))
}

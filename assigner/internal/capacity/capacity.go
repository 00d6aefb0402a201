// Package capacity decides how many machines a pool needs. Health, the pool page and the metrics all take their advice from [Needed].
//
// # Goals
//
// A full indexer freezes and others continue, so frozen indexers say nothing about the state of a pool. A pool has enough machines if
// both of these are true:
//
//  1. New content can be stored with all of its replicas, on different indexers that have room and are spread over the zones. An
//     indexer has room while at least a tenth of its size is left before it freezes, so the advice comes before ingestion stops.
//  2. All stored content that lacks a replica fits on some indexer.
//
// The result does not extrapolate growth. A first sync or a copy would otherwise ask for machines that are never used. The size of
// advertisements that have not been fetched is unknown too, so a pool with a large backlog asks again when the new machines fill up.
//
// # Invariants
//
//   - The package is pure, and the result does not depend on the order of the lists in the input.
//   - Once the requested machines have joined and the missing replicas are stored on them, the pool needs no more.
package capacity

import (
	"cmp"
	"math"
	"slices"

	"github.com/signpost-index/signpost/api/health"
)

// headroomDivisor defines when an indexer has room: at least 1/headroomDivisor of its size is left before it freezes. An indexer reports
// health.DiskFilling below the same threshold.
const headroomDivisor = 10

// Pool is the input of Needed.
type Pool struct {
	// Indexers lists the members, except those that are being retired.
	Indexers []Indexer
	// Replicas is the number of replicas that new content needs.
	Replicas int
	// WantedReplicas is set if Replicas is limited to the number of machines, and rises to this value when machines are added.
	WantedReplicas int
	// Unplaced lists the stored content that lacks a replica, and fits on no member.
	Unplaced []Part
	// TakenZones lists sets of zones. For each set, some replica needs room for new content outside those zones.
	TakenZones [][]string
}

// Indexer is a member of the pool.
type Indexer struct {
	Zone string // empty if the indexer is a failure domain of its own
	// Ingests is true if the indexer accepts new content, or will after a short outage.
	Ingests bool
	// Size is the size of its quota or disk in bytes, or 0 if that is unknown. The indexer is then assumed to have room.
	Size int64
	// Used is the number of bytes that its content occupies, and Room is the number that it can add before it freezes.
	Used, Room int64
}

func (ix Indexer) hasRoom() bool { return ix.Ingests && ix.Room >= ix.Size/headroomDivisor }

// Part is content that must be stored on a single indexer.
type Part struct {
	Bytes   int64    // by how much one replica reduces Indexer.Room
	Missing int      // number of replicas that fit on no member
	Zones   []string // the zone of each existing replica
}

// Needed returns the machines to add to the pool, or nil if it has enough.
func Needed(p Pool) *health.Machines {
	needed := expand(p)
	if needed == nil || p.WantedReplicas <= p.Replicas {
		return needed
	}
	// The new machines raise the number of replicas, so they must also store more replicas of the existing content. The pool has as
	// many replicas as machines now, which means that each machine has all of that content.
	existing := Part{Missing: p.WantedReplicas - p.Replicas}
	for _, ix := range p.Indexers {
		existing.Bytes = max(existing.Bytes, ix.Used)
		existing.Zones = append(existing.Zones, ix.Zone)
	}
	p.Replicas = p.WantedReplicas
	p.Unplaced = append(slices.Clip(p.Unplaced), existing)
	return expand(p)
}

// expansion is a pool together with the machines that have been added to it so far.
type expansion struct {
	Pool
	empty Indexer  // a new machine, without its zone
	zones []string // the zones that a new machine can join, sorted
	// perZone limits the replicas of the same content in one zone. It results from an even distribution over the zones.
	perZone int
	added   []*Indexer
}

// expand adds machines for the unplaced parts, the largest first, and then until new content has room.
func expand(p Pool) *health.Machines {
	e := newExpansion(p)
	largestFirst := func(a, b Part) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(b.Missing, a.Missing), slices.Compare(a.Zones, b.Zones))
	}
	for _, r := range slices.SortedFunc(slices.Values(p.Unplaced), largestFirst) {
		e.place(r)
	}
	mostZonesFirst := func(a, b []string) int { return cmp.Or(cmp.Compare(len(b), len(a)), slices.Compare(a, b)) }
	for _, taken := range slices.SortedFunc(slices.Values(p.TakenZones), mostZonesFirst) {
		e.makeRoomOutside(taken)
	}
	for {
		zones := e.zonesOfNewContent()
		if len(zones) >= p.Replicas {
			break
		}
		e.addMachine(zones)
	}
	if len(e.added) == 0 {
		return nil
	}
	needed := &health.Machines{Machines: len(e.added), BytesEach: e.empty.Size}
	if len(e.zones) > 0 && p.Replicas > 1 {
		for _, ix := range e.added {
			needed.Zones = append(needed.Zones, ix.Zone)
		}
		slices.Sort(needed.Zones)
	}
	return needed
}

func newExpansion(p Pool) *expansion {
	e := &expansion{Pool: p, empty: emptyMachine(p)}
	for _, ix := range p.Indexers {
		if ix.Zone != "" && !slices.Contains(e.zones, ix.Zone) {
			e.zones = append(e.zones, ix.Zone)
		}
	}
	slices.Sort(e.zones)
	e.perZone = int(math.Ceil(float64(p.Replicas) / float64(max(len(e.zones), 1))))
	return e
}

// emptyMachine returns a machine like the median member, without content. It is enlarged if an unplaced part would not fit.
func emptyMachine(p Pool) Indexer {
	var known []Indexer
	for _, ix := range p.Indexers {
		if ix.Size > 0 && ix.Used+ix.Room > 0 {
			known = append(known, Indexer{Ingests: true, Size: ix.Size, Room: ix.Used + ix.Room})
		}
	}
	slices.SortFunc(known, func(a, b Indexer) int { return cmp.Or(cmp.Compare(a.Size, b.Size), cmp.Compare(a.Room, b.Room)) })
	empty := Indexer{Ingests: true}
	if len(known) > 0 {
		empty = known[len(known)/2]
	}
	// The median member may share its disk with so many other files that it has never had room. A new machine does not.
	empty.Room = max(empty.Room, empty.Size/headroomDivisor)
	var largest int64
	for _, r := range p.Unplaced {
		largest = max(largest, r.Bytes)
	}
	if largest <= empty.Room {
		return empty
	}
	sizePerByte := 1.0
	if empty.Room > 0 {
		sizePerByte = float64(empty.Size) / float64(empty.Room)
	}
	empty.Size = int64(math.Ceil(sizePerByte * float64(largest)))
	empty.Room = max(largest, empty.Size/headroomDivisor)
	return empty
}

// place puts each missing replica of r on the first added machine that can store it, or on another new one.
func (e *expansion) place(r Part) {
	zones := slices.Clone(r.Zones)
	var chosen []*Indexer
	for range r.Missing {
		i := slices.IndexFunc(e.added, func(ix *Indexer) bool {
			return ix.Room >= r.Bytes && !slices.Contains(chosen, ix) && e.accepts(ix.Zone, zones)
		})
		if i < 0 {
			i = len(e.added)
			e.addMachine(zones)
		}
		target := e.added[i]
		target.Room -= r.Bytes
		chosen = append(chosen, target)
		zones = append(zones, target.Zone)
	}
}

// all returns the members and the added machines.
func (e *expansion) all() []Indexer {
	all := slices.Clone(e.Indexers)
	for _, ix := range e.added {
		all = append(all, *ix)
	}
	return all
}

// makeRoomOutside adds a machine if the pool has other zones than the given ones, and none of them has room.
func (e *expansion) makeRoomOutside(taken []string) {
	isFree := func(zone string) bool { return !slices.Contains(taken, zone) }
	hasRoom := slices.ContainsFunc(e.all(), func(ix Indexer) bool { return ix.hasRoom() && isFree(ix.Zone) })
	if !hasRoom && slices.ContainsFunc(e.zones, isFree) {
		e.addMachine(taken)
	}
}

// zonesOfNewContent returns the zone of each replica that new content could get.
func (e *expansion) zonesOfNewContent() (zones []string) {
	for _, ix := range e.all() {
		if ix.hasRoom() && e.accepts(ix.Zone, zones) {
			zones = append(zones, ix.Zone)
		}
	}
	return zones
}

// accepts reports whether a zone can get another replica of content whose replicas are in the given zones.
func (e *expansion) accepts(zone string, replicas []string) bool {
	return zone == "" || count(replicas, zone) < e.perZone
}

// addMachine adds a machine for another replica of content whose replicas are in the given zones. It chooses the zone with the fewest of
// them.
func (e *expansion) addMachine(replicas []string) {
	machine := e.empty
	for _, zone := range e.zones {
		if machine.Zone == "" || count(replicas, zone) < count(replicas, machine.Zone) {
			machine.Zone = zone
		}
	}
	e.added = append(e.added, &machine)
}

func count(zones []string, zone string) (n int) {
	for _, z := range zones {
		if z == zone {
			n++
		}
	}
	return n
}

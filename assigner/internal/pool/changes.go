package pool

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// This file lets periodic checks of the pool skip the publishers that have not changed. Such a check must judge each publisher
// independently of the others. It keeps the snapshot that it last saw, asks for the Changed publishers, and examines Only those.

// Changed returns the publishers whose roles may differ between two snapshots of the members, sorted. If the members themselves differ,
// so that the same roles could be judged differently, it instead sets all.
func Changed(before, after []Seen) (publishers []peer.ID, all bool) {
	same := func(a, b Seen) bool { return a.condition() == b.condition() && slices.Equal(a.Preset, b.Preset) }
	if !slices.EqualFunc(before, after, same) {
		return nil, true
	}
	for i, m := range after {
		if m.Facts != nil {
			publishers = append(publishers, m.Facts.changedSince(&before[i].Facts.roleSet)...)
		}
	}
	slices.Sort(publishers)
	return slices.Compact(publishers), false
}

// Only returns a copy of the members that has only the roles for the given publishers.
func Only(members []Seen, publishers []peer.ID) []Seen {
	members = slices.Clone(members)
	for i, m := range members {
		if m.Facts != nil {
			members[i].Facts = m.Facts.only(publishers)
		}
	}
	return members
}

// only returns a copy of f that has only the roles for the given publishers.
func (f *Facts) only(publishers []peer.ID) *Facts {
	narrowed := *f
	narrowed.roleSet = f.roleSet.only(publishers)
	return &narrowed
}

// memberCondition is the state of a member that affects how its roles are judged.
type memberCondition struct {
	indexerCondition
	admin  string
	state  State
	lostAt time.Time

	up, fromMap, awaited, resting, lostDisk, missing, hasPinned bool
}

// indexerCondition is the part of a memberCondition that the indexer reports.
type indexerCondition struct {
	id       peer.ID
	zone     string
	started  int64
	replicas int

	plain, frozen, damaged, unassigned bool
}

func (s Seen) condition() memberCondition {
	c := memberCondition{
		admin: s.Admin, state: s.State, lostAt: s.LostAt,
		up: s.Up, fromMap: s.FromMap, awaited: s.Awaited, resting: s.Resting, lostDisk: s.LostDisk,
		missing: s.Missing, hasPinned: s.HasPinned,
	}
	if s.Facts != nil {
		c.indexerCondition = s.Facts.condition()
	}
	return c
}

func (f *Facts) condition() indexerCondition {
	return indexerCondition{
		id: f.ID, zone: f.Node.Zone, started: f.Node.Started.UnixNano(), replicas: f.Node.Replicas, plain: f.Plain, frozen: f.Frozen,
		damaged: f.IsDamaged(), unassigned: f.Unassigned != nil,
	}
}

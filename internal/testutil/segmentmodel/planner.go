package segmentmodel

import (
	"cmp"
	"maps"
	"slices"
)

// A Report is all that assigners and frontends know about a machine. It says nothing about chains.
type Report struct {
	ID       int
	Draining bool
	Room     int
	Owner    bool
	Log      Lengths
	Live     Lengths // at owners, the shortest lengths that include all live items of the log
	Have     Lengths
	Needs    Lengths
	Size     map[Segment]int // the number of items that the machine has
}

func (m *Machine) Report(id int, draining bool) Report {
	r := Report{
		ID: id, Draining: draining, Room: m.Room(), Owner: m.Owner, Log: m.LogLengths(), Live: lengthsOf(m.fold().Items),
		Have: maps.Clone(m.Have), Needs: m.Needs(), Size: map[Segment]int{},
	}
	for name := range m.Items {
		r.Size[name.Segment]++
	}
	return r
}

// Covers reports whether a frontend may answer "not found" without the absent machine.
func Covers(responding []Report, absent Report) bool {
	for s, n := range absent.Needs {
		for _, r := range responding {
			if r.Log[s] >= n {
				n = min(n, r.Live[s]) // the absent machine has missed the removal of the others
			}
		}
		if n > 0 && !slices.ContainsFunc(responding, func(r Report) bool { return r.Have[s] >= n }) {
			return false
		}
	}
	return true
}

// Verb is the kind of a step.
type Verb int

const (
	Own    Verb = iota // keep the log
	Disown             // drop the log
	Copy               // copy Segment from Source
	Drop               // drop Segment
	Grow               // the pool needs another machine
)

// A Step is an assigner's request. Every step is safe at any later time, and in any order.
type Step struct {
	Verb            Verb
	Machine, Source int
	Segment         Segment
}

// Plan returns the next steps for a pool.
func Plan(reports []Report, replicas int) []Step {
	return slices.Concat(planOwners(reports, replicas), planSegments(reports, replicas))
}

// best returns the machines that are not draining, in the order of a score, and then of their room.
func best(reports []Report, score func(Report) int) []Report {
	staying := slices.DeleteFunc(slices.Clone(reports), func(r Report) bool { return r.Draining })
	slices.SortStableFunc(staying, func(a, b Report) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), cmp.Compare(b.Room, a.Room))
	})
	return staying
}

func planOwners(reports []Report, replicas int) (steps []Step) {
	ranked := best(reports, func(r Report) int { return 2*count(r.Room > 0) + count(r.Owner) })
	if len(ranked) < replicas || ranked[replicas-1].Room <= 0 {
		steps = append(steps, Step{Verb: Grow})
	}
	owners := ranked[:min(replicas, len(ranked))]

	for _, r := range reports {
		chosen := slices.ContainsFunc(owners, func(o Report) bool { return o.ID == r.ID })
		switch {
		case chosen && !r.Owner:
			steps = append(steps, Step{Verb: Own, Machine: r.ID})
		case !chosen && r.Owner:
			steps = append(steps, Step{Verb: Disown, Machine: r.ID})
		}
	}
	return steps
}

func planSegments(reports []Report, replicas int) (steps []Step) {
	needs, source := Lengths{}, map[Segment]Report{}
	for _, r := range reports {
		for s := range r.Have {
			if r.Needs[s] >= needs[s] {
				needs[s], source[s] = r.Needs[s], r
			}
		}
	}
	for _, s := range segments(needs) {
		var keepers []Report
		if needs[s] > 0 {
			fits := func(r Report) bool { return r.Room+r.Size[s] >= source[s].Size[s] }
			ranked := best(reports, func(r Report) int {
				return 4*count(r.Have[s] >= needs[s]) + 2*count(fits(r)) + count(r.Have[s] > 0)
			})
			keepers = ranked[:min(replicas, len(ranked))]
			for _, r := range keepers {
				if r.Have[s] >= needs[s] {
					continue
				}
				if fits(r) {
					steps = append(steps, Step{Verb: Copy, Machine: r.ID, Source: source[s].ID, Segment: s})
				} else {
					steps = append(steps, Step{Verb: Grow})
				}
			}
		}
		for _, r := range reports {
			_, has := r.Have[s]
			if has && !slices.ContainsFunc(keepers, func(k Report) bool { return k.ID == r.ID }) {
				steps = append(steps, Step{Verb: Drop, Machine: r.ID, Segment: s})
			}
		}
	}
	return steps
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

package placement

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Verb is the kind of a step.
type Verb uint8

const (
	// Own makes a member keep the publisher's log.
	Own Verb = iota
	// Disown makes a member withdraw the log, and delete it if Pool.Approve agrees.
	Disown
	// Copy makes a member copy a segment, or the rest of it, from Source.
	Copy
	// Abandon makes a member end an unfinished copy, because the items have been killed or lost since it started.
	Abandon
	// Drop makes a member withdraw a segment, and delete it if Pool.Approve agrees.
	Drop
)

// Step is a request to a member. Each step is safe at any later time and in any order, so several assigners need not agree.
type Step struct {
	Verb      Verb
	Member    peer.ID
	Publisher peer.ID
	Segment   segment.ID // not for Own and Disown
	Source    peer.ID    // only for Copy
	Bytes     uint64     // the estimated size of what Own or Copy moves
}

// Plan is what a pool should do next. A plan repeats the steps of earlier ones until the reports show their effect.
type Plan struct {
	Steps []Step
	// Owners has the members that are to keep each publisher's log, best first.
	Owners map[peer.ID][]peer.ID
	// Cramped lists the publishers whose new content would not get all of its replicas, because too few members have room.
	Cramped []peer.ID
	// Unplaced is the size of the replicas of stored items that are missing, and for which no member has room. Short lists their
	// publishers.
	Unplaced uint64
	Short    []peer.ID
	// ShortBytes has the part of Unplaced for each element of Short.
	ShortBytes []uint64
	// UnplacedLogs has the size of the logs of Cramped that members with some room cannot take, but an empty one might.
	UnplacedLogs map[peer.ID]uint64
	// KeptIn has the zones that have one of those segments or logs already.
	KeptIn map[string]bool
}

// Plan returns the next steps for some publishers. If room is scarce, the earlier publishers get it.
func (p *Pool) Plan(publishers []peer.ID) Plan {
	pl := &planner{
		Pool:    &Pool{Members: slices.Clone(p.Members), Policy: p.Policy, StaysPut: p.StaysPut},
		sources: make(map[[2]peer.ID]bool),
	}
	pl.plan.Owners = make(map[peer.ID][]peer.ID, len(publishers))
	pl.plan.UnplacedLogs = make(map[peer.ID]uint64)
	pl.plan.KeptIn = make(map[string]bool)
	pl.index(len(publishers))
	if p.Policy == nil {
		owned := make(map[peer.ID]int)
		for _, m := range p.Members {
			for _, report := range m.Reports {
				owned[m.ID] += count(report.Role != segment.Holder)
			}
		}
		pl.Policy = evenPolicy{replicas: p.Replicas, owned: owned}
	}
	// Logs come first, because a publisher without owners loses its removals too.
	owners := make([][]*Member, len(publishers))
	for i, publisher := range publishers {
		owners[i] = pl.planOwners(publisher)
	}
	for i, publisher := range publishers {
		pl.planSegments(publisher, owners[i])
	}
	return pl.plan
}

// planner is the state of one call of Plan.
type planner struct {
	*Pool   // a copy, in which Member.Room excludes what the steps so far need
	plan    Plan
	sources map[[2]peer.ID]bool // the targets and sources of the copies so far
	// reporting has the members with a report of each publisher. The others matter only if the publisher needs a further member.
	reporting map[peer.ID][]*Member
	staying   []*Member // the members that are not draining
	// hadRoom has the members that accepted content before the first step. They keep the copies that they have started. The steps count
	// the loaded part of such a copy a second time, so Member.Room would end it just before it is complete.
	hadRoom map[*Member]bool
	// isEmpty has the members that have next to no items, and get none from the steps so far.
	isEmpty map[*Member]bool
}

// index sets reporting, staying, hadRoom and isEmpty.
func (pl *planner) index(publishers int) {
	pl.reporting = make(map[peer.ID][]*Member, publishers)
	pl.hadRoom = make(map[*Member]bool, len(pl.Members))
	pl.isEmpty = make(map[*Member]bool, len(pl.Members))
	for i := range pl.Members {
		pl.hadRoom[&pl.Members[i]] = pl.Members[i].accepts(0)
		if !pl.Members[i].IsDraining {
			pl.staying = append(pl.staying, &pl.Members[i])
		}
		used, negligible := uint64(0), pl.Members[i].Room/64
		for publisher, report := range pl.Members[i].Reports {
			pl.reporting[publisher] = append(pl.reporting[publisher], &pl.Members[i])
			if used <= negligible {
				used += report.Bytes()
			}
		}
		pl.isEmpty[&pl.Members[i]] = used <= negligible
	}
}

// reporters returns the members with a report of a publisher for which match is true.
func (pl *planner) reporters(publisher peer.ID, match func(*Member) bool) []*Member {
	return filter(pl.reporting[publisher], match)
}

func filter(members []*Member, match func(*Member) bool) []*Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *Member) bool { return !match(m) })
}

// quorum is like Pool.Quorum, but does not examine the draining members.
func (pl *planner) quorum(publisher peer.ID) Quorum {
	return quorumOf(pl.staying, pl.Policy, publisher)
}

// add appends a step for a member, and takes the room that it needs.
func (pl *planner) add(m *Member, step Step) {
	step.Member = m.ID
	pl.plan.Steps = append(pl.plan.Steps, step)
	m.Room -= min(step.Bytes, m.Room)
	if step.Verb == Copy {
		pl.isEmpty[m] = false
	}
}

// choose returns a quorum of the candidates, which are sorted by preference. inPlace reports whether a member needs no step to be in it.
func (pl *planner) choose(publisher peer.ID, q Quorum, candidates []*Member, inPlace func(*Member) bool) []*Member {
	// A draining member may drop only what a whole quorum has.
	if !pl.StaysPut || len(pl.reporters(publisher, func(m *Member) bool { return m.IsDraining && inPlace(m) })) > 0 {
		return q.choose(candidates)
	}
	current := slices.DeleteFunc(slices.Clone(candidates), func(m *Member) bool { return !inPlace(m) })
	for relaxed := q; relaxed.Zones > 0 && len(current) >= q.Members; relaxed.Zones-- {
		if chosen := relaxed.choose(current); len(chosen) == q.Members {
			return chosen
		}
	}
	return q.choose(candidates)
}

// rank sorts members by some scores, of which the first is the most significant. Higher scores come first.
func rank(members []*Member, scores ...func(*Member) int) []*Member {
	slices.SortStableFunc(members, func(a, b *Member) int {
		for _, score := range scores {
			if order := cmp.Compare(score(b), score(a)); order != 0 {
				return order
			}
		}
		return cmp.Compare(b.Room, a.Room)
	})
	return members
}

func count(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

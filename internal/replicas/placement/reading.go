package placement

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Census is what the reader of a chain needs to know about the members.
type Census struct {
	// Available has the names up to which some member has the items, even if it is down. The reader replaces the live items beyond them.
	Available segment.Lengths
	// Replicated has the names up to which the items have all of their replicas. Only these let the reader kill a duplicate (rule 4).
	Replicated segment.Lengths
	// Ahead lists the responding owners that have entries that the reader does not. It should follow them before it does anything else.
	Ahead []peer.ID
	// Divergent lists the responding members whose items reflect entries that no responding owner has, or contradict the reader's log.
	// The reader adopts their items. A member stays listed while it has items of a segment whose entries are lost.
	Divergent []peer.ID
}

// Census returns the census for the reader of a publisher's chain, whose own report is given.
func (p *Pool) Census(publisher peer.ID, reader segment.Report) Census {
	return p.CensusWith(p.Quorum(publisher), publisher, reader)
}

// CensusWith is like Census, for a reader that has got the quorum from an assigner.
func (p *Pool) CensusWith(q Quorum, publisher peer.ID, reader segment.Report) Census {
	census := Census{Available: make(segment.Lengths), Replicated: make(segment.Lengths)}
	for i := range p.Members {
		m := &p.Members[i]
		report := m.Reports[publisher]
		for id, holding := range report.Segments {
			census.Available[id] = max(census.Available[id], holding.Have)
		}
		switch {
		case m.IsDown:
		case report.Role != segment.Holder && !reader.HasApplied(report):
			census.Ahead = append(census.Ahead, m.ID)
		case diverges(report, reader):
			census.Divergent = append(census.Divergent, m.ID)
		}
	}
	if len(census.Ahead) > 0 {
		census.Divergent = nil // those owners may have the entries that explain the differences
	}
	for id := range census.Available {
		if n := p.replicatedLength(q, publisher, id); n > 0 {
			census.Replicated[id] = n
		}
	}
	return census
}

// NeedsCensus reports whether a reader has anything to adopt, replace or kill. Reports of different ages can cause a false alarm.
func (p *Pool) NeedsCensus(publisher peer.ID, reader segment.Report) bool {
	if reader.HasDuplicates {
		return true
	}
	for id, logged := range reader.Segments {
		if !slices.ContainsFunc(p.Members, func(m Member) bool { return m.Reports[publisher].Segments[id].Have >= logged.Live }) {
			return true
		}
	}
	return slices.ContainsFunc(p.Members, func(m Member) bool { return !m.IsDown && diverges(m.Reports[publisher], reader) })
}

// diverges reports whether a member's items may differ from those in the reader's log, other than by lagging behind.
func diverges(member, reader segment.Report) bool {
	isCurrent := member.HasApplied(reader)
	for id, holding := range member.Segments {
		if id.Born <= reader.Forgotten || id == reader.Open { // the reader has written all of its open segment
			continue
		}
		logged := reader.Segments[id]
		if max(holding.Applied, holding.Have) > logged.Applied {
			return true
		}
		// A log omits a Stored entry whose item has been killed, and can then lose the Killed entry with the owner that was sending it.
		if isCurrent && holding.Have >= logged.Live && holding.Items != logged.LiveItems {
			return true
		}
	}
	return false
}

// replicatedLength returns the highest number up to which the responding members promise all replicas of a segment's items.
func (p *Pool) replicatedLength(q Quorum, publisher peer.ID, id segment.ID) uint32 {
	have := func(m *Member) uint32 { return m.Reports[publisher].Segments[id].Have }
	promising := p.matching(func(m *Member) bool {
		return !m.IsDown && !m.IsDamaged && !m.IsNew && m.Reports[publisher].Promises(segment.Name{Segment: id, N: 1})
	})
	slices.SortStableFunc(promising, func(a, b *Member) int { return cmp.Compare(have(b), have(a)) })
	if chosen := q.choose(promising); len(chosen) == q.Members {
		return have(chosen[len(chosen)-1])
	}
	return 0
}

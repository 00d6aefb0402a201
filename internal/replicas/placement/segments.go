package placement

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// segmentPlan has what planSegments knows about one segment.
type segmentPlan struct {
	publisher peer.ID
	id        segment.ID
	quorum    Quorum
	isOpen    bool   // a responding member is writing it
	needs     uint32 // the length that includes the items of all members
	bytes     uint64 // the size of the largest replica
}

func (s *segmentPlan) at(m *Member) segment.Holding { return m.Reports[s.publisher].Segments[s.id] }

// isCompleteAt reports whether a member has all items, or gets the rest together with their entries.
func (s *segmentPlan) isCompleteAt(m *Member) bool {
	return s.at(m).Have >= s.needs || s.isOpen && !m.IsDown && m.Room > 0 && keepsUp(m.Reports[s.publisher], s.id)
}

// willStreamTo reports whether a member is an owner that has yet to report an open segment. It will get the items with their entries.
func (s *segmentPlan) willStreamTo(m *Member) bool {
	return s.isOpen && m.Reports[s.publisher].Role == segment.Owner && s.at(m) == segment.Holding{}
}

// keepsUp reports whether a member is an owner that has all items of a segment that its log knows.
func keepsUp(r segment.Report, id segment.ID) bool {
	return r.Role == segment.Owner && r.Segments[id].Applied > 0 && r.Segments[id].Have >= r.Segments[id].Live
}

func (s *segmentPlan) missingBytes(m *Member) uint64 { return s.bytes - s.at(m).Bytes }

// planSegments adds the copies and drops that give each segment of a publisher exactly its replicas.
func (pl *planner) planSegments(publisher peer.ID, owners []*Member) {
	forgotten, q, unplaced := pl.forgotten(publisher), pl.quorum(publisher), pl.plan.Unplaced
	segments := make(map[segment.ID]*segmentPlan)
	isUsed := make(map[*Member]bool) // the members that have or get items of the publisher
	for _, m := range pl.reporting[publisher] {
		for id, holding := range m.Reports[publisher].Segments {
			if id.Born <= forgotten {
				continue
			}
			if segments[id] == nil {
				segments[id] = &segmentPlan{publisher: publisher, id: id, quorum: q}
			}
			s := segments[id]
			s.needs, s.bytes = max(s.needs, holding.Needs), max(s.bytes, holding.Bytes)
			s.isOpen = s.isOpen || !m.IsDown && m.Reports[publisher].Open == id
			isUsed[m] = isUsed[m] || holding.Needs > 0
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(segments), segment.ID.Compare) {
		s := segments[id]
		keepers := pl.chooseKeepers(s, owners, isUsed)
		pl.planCopies(s, keepers)
		pl.planDrops(s, keepers)
		for _, m := range keepers {
			isUsed[m] = true
		}
	}
	if pl.plan.Unplaced > unplaced {
		pl.plan.Short = append(pl.plan.Short, publisher)
		pl.plan.ShortBytes = append(pl.plan.ShortBytes, pl.plan.Unplaced-unplaced)
	}
}

// chooseKeepers returns the members that are to have a segment. It moves as little as possible, and keeps a publisher's segments together.
func (pl *planner) chooseKeepers(s *segmentPlan, owners []*Member, isUsed map[*Member]bool) []*Member {
	if s.needs == 0 {
		return nil
	}
	isCandidate := func(m *Member) bool {
		// Such an owner gets the rest of the reader's segment later.
		isDelayed := m.IsDown && slices.Contains(owners, m) && (s.at(m).Have > 0 || m.IsSlow)
		hasRoom := pl.fitsSegment(m, s.missingBytes(m)) || s.at(m).IsIncoming && pl.hadRoom[m]
		mayCopy := hasRoom && pl.Policy.Allows(m.ID, s.publisher) && pl.Policy.Accepts(m.ID, s.publisher)
		return !m.IsDraining && (s.isCompleteAt(m) || mayCopy || isDelayed)
	}
	candidates := pl.reporters(s.publisher, func(m *Member) bool { return !m.IsDraining && s.isCompleteAt(m) })
	if !s.quorum.isMetBy(candidates) {
		candidates = filter(pl.staying, isCandidate)
	}
	rank(candidates,
		func(m *Member) int { return count(s.isCompleteAt(m)) },
		func(m *Member) int { return count(s.at(m).Needs > 0 || s.at(m).IsIncoming) },
		func(m *Member) int { return count(slices.Contains(owners, m)) },
		func(m *Member) int { return count(!m.IsStandby) },
		func(m *Member) int { return count(isUsed[m]) })
	return pl.choose(s.publisher, s.quorum, candidates, s.isCompleteAt)
}

func (pl *planner) planCopies(s *segmentPlan, keepers []*Member) {
	if s.needs > 0 {
		pl.plan.Unplaced += uint64(s.quorum.Members-len(keepers)) * max(s.bytes, 1)
	}
	for _, target := range keepers {
		if len(keepers) < s.quorum.Members && target.Zone != "" {
			pl.plan.KeptIn[target.Zone] = true
		}
		if target.IsDown || s.willStreamTo(target) {
			continue
		}
		sources := pl.reporters(s.publisher, func(m *Member) bool { return !m.IsDown && s.at(m).Needs > s.at(target).Have })
		if len(sources) == 0 && s.isCompleteAt(target) && s.at(target).IsIncoming {
			pl.add(target, Step{Verb: Abandon, Publisher: s.publisher, Segment: s.id})
		}
		if len(sources) == 0 || s.isCompleteAt(target) && !s.at(target).IsIncoming {
			continue
		}
		// All copies between two members share one scan of the source's postings.
		source := rank(sources,
			func(m *Member) int { return count(!m.IsDamaged) },
			func(m *Member) int { return int(min(s.at(m).Have, s.needs)) },
			func(m *Member) int { return count(pl.sources[[2]peer.ID{target.ID, m.ID}]) })[0]
		pl.sources[[2]peer.ID{target.ID, source.ID}] = true
		pl.add(target, Step{Verb: Copy, Publisher: s.publisher, Segment: s.id, Source: source.ID, Bytes: s.missingBytes(target)})
	}
}

// planDrops asks only for drops that would be approved now, because a withdrawal that has to be undone weakens the pool in the meantime.
func (pl *planner) planDrops(s *segmentPlan, keepers []*Member) {
	for _, m := range pl.reporters(s.publisher, func(m *Member) bool { return !m.IsDown && !slices.Contains(keepers, m) }) {
		holding := s.at(m)
		// An owner may keep promising a segment without items. A drop would only seal it, if the owner is writing to it.
		hasAnything := holding.Needs > 0 || holding.IsIncoming || holding.Have > 0 && m.Reports[s.publisher].Role == segment.Holder
		if hasAnything && pl.mayDrop(s.quorum, m.ID, s.publisher, segment.Name{Segment: s.id, N: holding.Needs}) {
			pl.add(m, Step{Verb: Drop, Publisher: s.publisher, Segment: s.id})
		}
	}
}

// forgotten returns the time until which a publisher's segments are void, according to any member.
func (pl *planner) forgotten(publisher peer.ID) (until segment.Time) {
	for _, m := range pl.reporting[publisher] {
		until = max(until, m.Reports[publisher].Forgotten)
	}
	return until
}

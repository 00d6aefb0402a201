package placement

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// planOwners chooses the members that keep a publisher's log, and adds the steps that make them its only owners. Owners get the new
// content, so those without room are replaced.
func (pl *planner) planOwners(publisher peer.ID) (owners []*Member) {
	var logBytes uint64
	for i := range pl.Members {
		logBytes = max(logBytes, logBytesOf(pl.Members[i].Reports[publisher]))
	}
	hasLog := func(m *Member) bool { return m.Reports[publisher].Role != segment.Holder }
	hasRoom := func(m *Member) bool { return m.accepts(logBytes) || hasLog(m) && m.Room > 0 }
	candidates := pl.matching(func(m *Member) bool { return !m.IsDraining && (hasLog(m) || hasRoom(m)) })
	owners = pl.quorum.choose(rank(candidates,
		func(m *Member) int { return count(hasRoom(m)) },
		func(m *Member) int { return count(hasLog(m)) },
		func(m *Member) int { return count(hasItems(m.Reports[publisher])) },
		func(m *Member) int { return -pl.owned[m.ID] }))
	if len(owners) < pl.Replicas || !hasRoom(owners[len(owners)-1]) {
		pl.plan.Cramped = append(pl.plan.Cramped, publisher)
	}

	for _, m := range pl.matching(func(m *Member) bool { return !m.IsDown }) {
		report := m.Reports[publisher]
		switch isChosen := slices.Contains(owners, m); {
		case isChosen && !hasLog(m):
			pl.add(m, Step{Verb: Own, Publisher: publisher, Bytes: logBytes})
			pl.owned[m.ID]++
		case !isChosen && hasLog(m) && pl.mayDropLog(pl.quorum, m.ID, publisher, report):
			pl.add(m, Step{Verb: Disown, Publisher: publisher})
		}
	}
	return owners
}

// planReader chooses the owner that reads a publisher's chain. If none has room, one of the others still applies the removals.
func (pl *planner) planReader(publisher peer.ID, owners []*Member, current peer.ID) {
	candidates := pl.matching(func(m *Member) bool { return !m.IsDown && m.Reports[publisher].Role == segment.Owner })
	if len(candidates) == 0 {
		return
	}
	hasAllEntries := func(m *Member) bool {
		own := m.Reports[publisher]
		return !slices.ContainsFunc(candidates, func(other *Member) bool { return !own.HasApplied(other.Reports[publisher]) })
	}
	reader := rank(candidates,
		func(m *Member) int { return count(m.Room > 0) },
		func(m *Member) int { return count(slices.Contains(owners, m)) },
		func(m *Member) int { return count(m.ID == current) },
		func(m *Member) int { return count(hasAllEntries(m)) },
		func(m *Member) int { return -pl.read[m.ID] })[0]
	pl.plan.Readers[publisher] = reader.ID
	pl.read[current]--
	pl.read[reader.ID]++
}

func logBytesOf(report segment.Report) (bytes uint64) {
	for _, holding := range report.Segments {
		bytes += holding.LogBytes
	}
	return bytes
}

func hasItems(report segment.Report) bool {
	for _, holding := range report.Segments {
		if holding.Needs > 0 {
			return true
		}
	}
	return false
}

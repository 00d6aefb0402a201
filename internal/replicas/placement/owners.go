package placement

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// planOwners chooses the members that keep a publisher's log, and adds the steps that make them its only owners. Owners get the new
// content, so those without room are replaced.
func (pl *planner) planOwners(publisher peer.ID) (owners []*Member) {
	var logBytes uint64
	for _, m := range pl.reporting[publisher] {
		logBytes = max(logBytes, m.Reports[publisher].LogBytes())
	}
	hasLog := func(m *Member) bool { return m.Reports[publisher].Role != segment.Holder }
	hasRoom := func(m *Member) bool {
		return hasLog(m) && m.Room > 0 && !m.Closed[publisher] || pl.fitsLog(m, logBytes) && pl.Policy.Accepts(m.ID, publisher)
	}
	isCandidate := func(m *Member) bool {
		return !m.IsDraining && (hasLog(m) || hasRoom(m)) && pl.Policy.Allows(m.ID, publisher)
	}
	inPlace := func(m *Member) bool { return hasLog(m) && hasRoom(m) }

	q := pl.quorum(publisher)
	candidates := pl.reporters(publisher, func(m *Member) bool { return inPlace(m) && isCandidate(m) })
	if !q.isMetBy(candidates) {
		candidates = filter(pl.staying, isCandidate)
	}
	fitness := make(map[*Member]int, len(candidates))
	for _, m := range candidates {
		fitness[m] = 2*count(hasRoom(m)) + count(hasLog(m))
	}
	slices.SortStableFunc(candidates, func(a, b *Member) int {
		if order := fitness[b] - fitness[a]; order != 0 {
			return order
		}
		return cmp.Or(pl.Policy.Compare(publisher, a.ID, b.ID), cmp.Compare(b.Room, a.Room))
	})
	owners = pl.choose(publisher, q, candidates, inPlace)
	for _, m := range owners {
		pl.plan.Owners[publisher] = append(pl.plan.Owners[publisher], m.ID)
	}
	if len(owners) < q.Members || !hasRoom(owners[len(owners)-1]) {
		pl.plan.Cramped = append(pl.plan.Cramped, publisher)
		pl.noteUnplacedLog(publisher, logBytes, filter(owners, hasRoom))
	}

	var lastResort *Member
	if !slices.ContainsFunc(owners, hasRoom) {
		lastResort = pl.drainingWithRoom(publisher, logBytes)
	}
	newcomers := filter(owners, func(m *Member) bool { return !slices.Contains(pl.reporting[publisher], m) })
	for _, m := range slices.Concat(pl.reporting[publisher], newcomers) {
		switch isChosen := slices.Contains(owners, m); {
		case m.IsDown:
		case m == lastResort:
			if !hasLog(m) {
				pl.add(m, Step{Verb: Own, Publisher: publisher, Bytes: logBytes})
			}
		case isChosen && (!hasLog(m) || m.Closed[publisher] && hasRoom(m)):
			pl.add(m, Step{Verb: Own, Publisher: publisher, Bytes: logBytes})
			pl.Policy.Assign(m.ID, publisher)
		case !isChosen && hasLog(m) && haveCaughtUp(q, owners, publisher, m.Reports[publisher]):
			pl.add(m, Step{Verb: Disown, Publisher: publisher})
		}
	}
	return owners
}

// drainingWithRoom returns a draining member that can store a publisher's new content, or nil. The member must still have items of that
// publisher, so that its drain has to wait for room anyway.
func (pl *planner) drainingWithRoom(publisher peer.ID, logBytes uint64) *Member {
	for _, m := range pl.reporting[publisher] {
		fitsLog := m.Reports[publisher].Role != segment.Holder || logBytes <= m.Room+pl.marginForLogs(m)
		hasRoom := !m.IsDown && m.Room > 0 && !m.Closed[publisher] && fitsLog
		if m.IsDraining && hasRoom && m.Reports[publisher].HasItems() && pl.Policy.Allows(m.ID, publisher) {
			return m
		}
	}
	return nil
}

// noteUnplacedLog adds a cramped publisher to Plan.UnplacedLogs if the size of its log is the obstacle. fit are its owners with room.
func (pl *planner) noteUnplacedLog(publisher peer.ID, logBytes uint64, fit []*Member) {
	tooSmall := filter(pl.staying, func(m *Member) bool {
		isTaken := slices.ContainsFunc(fit, func(owner *Member) bool { return owner == m || m.Zone != "" && owner.Zone == m.Zone })
		return !isTaken && m.accepts(0) && !pl.fitsLog(m, logBytes) && pl.Policy.Allows(m.ID, publisher)
	})
	if len(tooSmall) == 0 || slices.ContainsFunc(tooSmall, func(m *Member) bool { return pl.isEmpty[m] }) {
		return
	}
	pl.plan.UnplacedLogs[publisher] = logBytes
	for _, owner := range fit {
		if owner.Zone != "" {
			pl.plan.KeptIn[owner.Zone] = true
		}
	}
}

// toleratedLag is the number of entries by which an owner may seem to be behind, because its report is older than another.
const toleratedLag = 4096

// haveCaughtUp reports whether the chosen owners will have all of another owner's log soon after that has stopped writing.
func haveCaughtUp(q Quorum, owners []*Member, publisher peer.ID, other segment.Report) bool {
	return len(owners) == q.Members && !slices.ContainsFunc(owners, func(m *Member) bool {
		own := m.Reports[publisher]
		return m.IsDown || own.Role != segment.Owner || own.Behind(other) > toleratedLag
	})
}

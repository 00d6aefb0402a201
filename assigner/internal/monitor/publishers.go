package monitor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// WorstShown limits the number of publishers on the pool page.
const WorstShown = 50

// publisherSummary summarizes the states of a pool's publishers.
type publisherSummary struct {
	Publishers map[judge.State]int
	Worst      []poolpage.Publisher
	Lagging    int // number of working publishers with content that is not findable yet
	Broken     int // number of dead or broken publishers; see isBroken
	// Missing maps the name of each unresponsive indexer to the number of publishers that are unfindable because of it.
	Missing map[string]int
	Slowest poolpage.Publisher
	seconds []float64 // the known latencies from announce to indexed
}

// summarizePublishers summarizes the publishers that satisfy the predicate. The predicate is called with a publisher's
// ID and the name of an indexer that has the publisher.
func summarizePublishers(
	members []pool.Seen, admission func(peer.ID) judge.Admission, wanted func(publisher peer.ID, indexer string) bool,
) publisherSummary {
	return summarize(members, judgePublishers(members, admission, wanted))
}

// judgedPublisher is the evaluation of a publisher, without the field Owners, and the admission that it assumes.
type judgedPublisher struct {
	poolpage.Publisher
	admission judge.Admission
}

// judgePublishers evaluates the publishers that satisfy the predicate; see summarizePublishers.
func judgePublishers(
	members []pool.Seen, admission func(peer.ID) judge.Admission, wanted func(publisher peer.ID, indexer string) bool,
) map[peer.ID]*judgedPublisher {
	type place struct{ member, role int32 }
	all := make(map[peer.ID][]place)
	for m, mm := range members {
		if mm.Facts == nil {
			continue
		}
		for r := range mm.Facts.Roles {
			id := mm.Facts.Roles[r].Publisher
			all[id] = append(all[id], place{int32(m), int32(r)})
		}
	}
	judged := make(map[peer.ID]*judgedPublisher)
	var readings []judge.Reading
	unread := pool.Unread(members)
	for id, places := range all {
		if !slices.ContainsFunc(places, func(at place) bool { return wanted(id, members[at.member].Host()) }) {
			continue
		}
		readings = readings[:0]
		for _, at := range places {
			m := &members[at.member]
			readings = append(readings, m.Reading(m.Facts.Roles[at.role]))
		}
		admitted := admission(id)
		judged[id] = &judgedPublisher{publisherOf(id, readings, unread, admitted), admitted}
	}
	return judged
}

func summarize(members []pool.Seen, judged map[peer.ID]*judgedPublisher) publisherSummary {
	s := publisherSummary{Publishers: make(map[judge.State]int), Missing: make(map[string]int)}
	for id, j := range judged {
		p := j.Publisher
		s.Publishers[p.Standing.State]++
		switch {
		case p.Standing.State == judge.Excluded: // the operator's choice is neither a fault nor a delay
		case isBroken(p):
			s.Broken++
		default:
			s.addWorking(p)
		}
		for i := 0; p.Standing.State == judge.Silent && i < len(members); i++ {
			if m := &members[i]; m.Facts != nil && slices.Contains(p.Standing.At, m.ID()) && m.Facts.Role(id) != nil {
				s.Missing[m.Host()]++
			}
		}
		if len(s.Worst) == WorstShown && compareByUrgency(p, s.Worst[WorstShown-1]) >= 0 {
			continue
		}
		n, _ := slices.BinarySearchFunc(s.Worst, p, compareByUrgency)
		s.Worst = slices.Insert(s.Worst, n, p)
		s.Worst = s.Worst[:min(len(s.Worst), WorstShown)]
	}
	for i := range s.Worst {
		s.Worst[i].Owners = ownersOf(pool.Readings(members, s.Worst[i].ID))
	}
	return s
}

// addWorking adds a publisher that is neither dead nor broken to the figures that measure the pool.
func (s *publisherSummary) addWorking(p poolpage.Publisher) {
	if p.Standing.State.Lagging() || p.Standing.State.Found() && p.Lag > 0 {
		s.Lagging++
	}
	if p.IndexSeconds > 0 {
		s.seconds = append(s.seconds, p.IndexSeconds)
	}
	if p.IndexSeconds > s.Slowest.IndexSeconds {
		s.Slowest = p
	}
}

// publisherOf evaluates one publisher. If the publisher's state is due to a specific indexer, the result's Node field
// is that indexer. Otherwise Node is an owner.
func publisherOf(id peer.ID, readings []judge.Reading, unread int, admission judge.Admission) poolpage.Publisher {
	j := judge.Publisher(readings, unread, admission)
	p := poolpage.Publisher{ID: id, Standing: j, Lag: j.Missing, LastError: j.Cause}
	for i := range readings {
		r := &readings[i]
		if len(j.At) == 0 && (p.Node == "" || r.Role == admin.RoleOwner) || len(j.At) > 0 && r.Indexer == j.At[0] {
			p.Node, p.Gaps = r.Indexer, r.Gaps
		}
		if s := r.IndexSeconds; s > 0 && r.Role == admin.RoleOwner && !r.Frozen && !r.Silent &&
			(p.IndexSeconds == 0 || s < p.IndexSeconds) {
			p.IndexSeconds = s // content is findable as soon as the fastest owner has it
		}
		p.Rate = max(p.Rate, r.MultihashesPerSecond)
		if !r.Silent || j.Whole == 0 {
			p.Multihashes += float64(r.Multihashes)
		}
	}
	p.Multihashes /= float64(max(j.Whole, 1))
	return p
}

// ownersOf returns the peer IDs of a publisher's owners, separated by spaces, for poolpage.Publisher.Owners.
func ownersOf(readings []judge.Reading) string {
	var owners []string
	for i := range readings {
		if readings[i].Role == admin.RoleOwner {
			owners = append(owners, readings[i].Indexer.String())
		}
	}
	return strings.Join(owners, " ")
}

// compareByUrgency orders publishers so that those that most need attention come first.
func compareByUrgency(a, b poolpage.Publisher) int {
	return cmp.Or(cmp.Compare(b.Standing.State.Need(), a.Standing.State.Need()), cmp.Compare(b.Lag, a.Lag),
		cmp.Compare(b.IndexSeconds, a.IndexSeconds), cmp.Compare(a.ID, b.ID))
}

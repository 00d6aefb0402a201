package restart

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

const (
	maxConcurrentPolls = 8
	maxHealthBytes     = 4 << 10
	// surveyTimeout limits a whole survey. Members that have not reported by then count as absent.
	surveyTimeout = 10 * time.Second
	// smallPool is the number of other members up to which a survey also keeps the publishers that this indexer does not have. A larger
	// pool does not depend on one indexer for their second replica, and its reports would need too much memory.
	smallPool = 4
	// The pause after a survey is minPause, plus pausePerEntry for each publisher in each report, but at most maxPause.
	minPause      = 500 * time.Millisecond
	pausePerEntry = 100 * time.Microsecond
	maxPause      = 10 * time.Second
)

// state is what a member's /health says.
type state int

const (
	absent state = iota // it is down or stopping
	starting
	ready
)

// member is the report of one indexer.
type member struct {
	state    state
	header   admin.Coverage // without the publishers
	replicas map[peer.ID]holdings.Replica
	entries  int // the number of publishers that it has reported
}

// newMember converts a report, and keeps the publishers that satisfy the predicate.
func newMember(s state, c admin.Coverage, keep func(peer.ID) bool) member {
	m := member{state: s, header: c, replicas: make(map[peer.ID]holdings.Replica), entries: len(c.Publishers)}
	m.header.Publishers = nil
	for _, r := range holdings.ReplicasOf(c) {
		if keep(r.Publisher) {
			r.CoveredPublisher = new(*r.CoveredPublisher) // so that the rest of the report can be freed
			m.replicas[r.Publisher] = r
		}
	}
	return m
}

func (m member) isReady() bool   { return m.state == ready }
func (m member) isAbsent() bool  { return m.state == absent }
func (m member) canIngest() bool { return !m.isAbsent() && !m.header.Frozen && !m.header.Unwritable }

// progress returns a number that changes whenever the member gets closer to one of the targets by getting an entry or an item.
// Those that are newer than a target do not count, because a busy publisher would then hide that the member has stalled.
func (m member) progress(targets []holdings.Replica) (sum uint64) {
	for _, target := range targets {
		r, ok := m.replicas[target.Publisher]
		if !ok || r.Log == nil {
			continue
		}
		for id, wanted := range target.Log.Segments {
			has := r.Log.Segments[id]
			sum += uint64(min(has.Applied, wanted.Applied)) + uint64(min(has.Have, wanted.Have))
		}
	}
	return sum
}

// survey has the reports of all indexers at about the same time.
type survey struct {
	own    member
	others []member
	pause  time.Duration // until the next survey
}

func (p Pool) survey(ctx context.Context) (s survey) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	if c, err := p.Coverage(ctx); err == nil {
		s.own = newMember(starting, c, func(peer.ID) bool { return true })
	}
	urls := slices.Collect(maps.Values(p.Members()))
	isRelevant := func(publisher peer.ID) bool {
		_, shared := s.own.replicas[publisher]
		return shared || len(urls) <= smallPool
	}
	// A member with an error is absent.
	s.others, _ = fetch.All(urls, maxConcurrentPolls, func(url string) (member, error) { return p.poll(ctx, url, isRelevant) })
	s.pause = minPause
	for _, m := range s.others {
		s.pause = min(s.pause+time.Duration(m.entries)*pausePerEntry, maxPause)
	}
	return s
}

func (p Pool) poll(ctx context.Context, url string, keep func(peer.ID) bool) (member, error) {
	state := p.pollHealth(ctx, url)
	client, err := admin.NewClient(url, p.HTTP, "")
	if err != nil || state == absent {
		return member{}, err
	}
	c, err := client.Coverage(ctx)
	if err != nil {
		return member{}, err
	}
	return newMember(state, c, keep), nil
}

func (p Pool) pollHealth(ctx context.Context, url string) state {
	ctx, cancel := context.WithTimeout(ctx, holdings.PollWithin)
	defer cancel()
	server, err := fetch.At(url, p.HTTP, "")
	if err != nil {
		return absent
	}
	_, err = server.Do(ctx, fetch.Ask{Path: "/health", Limit: maxHealthBytes}, nil)
	if err == nil {
		return ready
	}
	if fetch.StatusOf(err) == http.StatusServiceUnavailable && fetch.RefusalOf(err) != fetch.ShuttingDown {
		return starting
	}
	return absent
}

// contentOfReadyMembers returns the replicas of the other members that are ready and share their logs, if the pool is replicated.
func (s survey) contentOfReadyMembers() (content []holdings.Replica) {
	for _, m := range s.others {
		if m.isReady() && m.header.Replicas > 1 {
			content = slices.AppendSeq(content, maps.Values(m.replicas))
		}
	}
	return slices.DeleteFunc(content, func(r holdings.Replica) bool { return r.Log == nil })
}

// alternatives returns the other replicas of r's publisher, including that of this indexer.
func (s survey) alternatives(r holdings.Replica) (replicas []holdings.Replica) {
	add := func(m *member) {
		if other, ok := m.replicas[r.Publisher]; ok && m.header.ID != r.Indexer {
			replicas = append(replicas, other)
		}
	}
	add(&s.own)
	for i := range s.others {
		add(&s.others[i])
	}
	return replicas
}

// isReplaced reports whether lookups could do without a replica. Having the same content is not enough, because a replica that
// has read less of the chain may return removed content.
func (s survey) isReplaced(r holdings.Replica) bool {
	others := s.alternatives(r)
	hasReadAsMuch := func(other holdings.Replica) bool {
		return !holdings.MayMissRemovals(other.CoveredPublisher, r.CoveredPublisher)
	}
	if len(others) > 0 && !slices.ContainsFunc(others, hasReadAsMuch) {
		return false
	}
	return holdings.Compare(others, r, holdings.ConfirmedContent, 1).Enough()
}

func (s survey) hasOtherOwner(r holdings.Replica) bool {
	return slices.ContainsFunc(s.alternatives(r), func(other holdings.Replica) bool { return other.Role == admin.RoleOwner })
}

// isIngestedElsewhere reports whether a member other than this indexer and r's ingests r's publisher, and may therefore replace r.
func (s survey) isIngestedElsewhere(r holdings.Replica) bool {
	return r.Log != nil && slices.ContainsFunc(s.others, func(m member) bool {
		other, ok := m.replicas[r.Publisher]
		return ok && other.Log != nil && other.Role == admin.RoleOwner && m.canIngest() && m.header.ID != r.Indexer
	})
}

// mustReach reports whether this indexer still has to catch up with an earlier state of another member's replica, given how long it has
// waited. An indexer that has started empty may replace one whose publishers have gone to other members, so it also waits for those.
func (s survey) mustReach(target holdings.Replica, waited time.Duration, startedEmpty bool) bool {
	i := slices.IndexFunc(s.others, func(m member) bool { return m.isReady() && m.header.ID == target.Indexer })
	if i < 0 || s.isReplaced(target) {
		return false
	}
	// After a drop, only the current state may be reachable.
	if current, kept := s.others[i].replicas[target.Publisher]; !kept || s.isReplaced(current) {
		return false
	}
	if own, ok := s.own.replicas[target.Publisher]; ok && own.Role == admin.RoleOwner {
		return true
	}
	if startedEmpty && s.isIngestedElsewhere(target) {
		return true
	}
	return waited < assignedWithin && !s.hasOtherOwner(target)
}

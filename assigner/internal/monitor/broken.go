package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// This file separates the faults of publishers from those of the pool. Dead and broken publishers are normal, and the
// operator cannot fix them. They are listed, but affect neither the pool's health nor its indexing delay.

// stalledAfter is how long the owners of a reachable publisher must have failed without progress before the publisher
// counts as broken. An error alone is not enough, because an indexer keeps it until it has worked off its backlog.
const stalledAfter = 30 * time.Second

// isBroken reports whether a publisher is dead, or serves content that no owner can fetch or use. It returns false while any
// owner reaches the publisher, and has all of the content or is still fetching it.
func isBroken(p poolpage.Publisher) bool {
	j := p.Standing
	switch j.State {
	case judge.Failing:
		return j.Unreachable || p.IndexSeconds >= stalledAfter.Seconds()
	case judge.Unfetched:
		return j.Cause != ""
	case judge.Unreached, judge.Unreachable, judge.Partial, judge.Refused, judge.Excluded:
		return true
	}
	return false
}

// publisherRemedy replaces the remedy of a condition that only dead and broken publishers cause.
var publisherRemedy = advice.Textf("no action is needed, because the publishers are at fault; %s shows them", advice.PoolList.With())

// relayed returns the health conditions of a responding member. A condition that only dead and broken publishers cause gets
// the severity Info. An indexer cannot tell that by itself, because it does not know whether its replicas fare better.
func (mon *Monitor) relayed(m pool.Seen, members []pool.Seen, waiting backlog) (all []health.Condition) {
	onlyBroken := func(affected func(*admin.PublisherRole) bool) bool {
		for _, r := range m.Facts.Roles {
			if r.Role == admin.RoleOwner && affected(r) {
				p := publisherOf(r.Publisher, pool.Readings(members, r.Publisher), pool.Unread(members), mon.Admission(r.Publisher))
				if !isBroken(p) {
					return false
				}
			}
		}
		return true
	}
	for _, c := range m.Facts.Node.Conditions {
		excused := false
		switch c.Code {
		case health.PublisherGap:
			excused = onlyBroken(hasGap)
		case health.PublisherLagging:
			excused = onlyBroken(waiting.isLagging)
		case health.PublishersUnreachable:
			excused = mon.networks.works(m.Facts, c.Since) && onlyBroken(isUnreachable)
		}
		remedy := m.Direct(c.Commands.In(c.Remedy))
		if excused {
			c.Severity, remedy = health.Info, publisherRemedy
		}
		c.From = m.Host()
		c.Remedy, c.Commands = remedy.Unpack()
		all = append(all, c)
	}
	return all
}

func hasGap(r *admin.PublisherRole) bool { return r.Gaps > 0 }

func isUnreachable(r *admin.PublisherRole) bool { return r.Obstacles.Unreachable }

// networkWatch tracks the indexers that cannot reach most of their publishers. If a whole site loses its network, all replicas
// agree that the publishers are dead. Only a later success shows that they really are. The zero value is ready for use, and is
// safe for concurrent use.
type networkWatch struct {
	mu      sync.Mutex
	outages map[peer.ID]outage // by indexer
}

// outage is the state of an indexer at the time when it last found another publisher unreachable.
type outage struct {
	since       time.Time // of its condition health.PublishersUnreachable
	unreachable int
	heights     map[peer.ID]uint64 // by publisher
}

// works reports whether an indexer has ingested an advertisement of a reachable publisher since it last found another publisher
// unreachable. since is the start of its condition health.PublishersUnreachable.
func (w *networkWatch) works(f *pool.Facts, since time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	last, known := w.outages[f.ID]
	unreachable, progressed := 0, false
	for _, r := range f.Roles {
		if isUnreachable(r) {
			unreachable++
			continue
		}
		height, had := last.heights[r.Publisher]
		fetched := had || r.Continued == "" // the height of a new role can come from another indexer
		progressed = progressed || fetched && r.Height > height
	}
	if known && last.since.Equal(since) && unreachable <= last.unreachable {
		last.unreachable = unreachable
		w.outages[f.ID] = last
		return progressed
	}
	heights := make(map[peer.ID]uint64, len(f.Roles))
	for i := range f.Roles {
		heights[f.Roles[i].Publisher] = f.Roles[i].Height
	}
	if w.outages == nil {
		w.outages = make(map[peer.ID]outage)
	}
	w.outages[f.ID] = outage{since, unreachable, heights}
	return false
}

// keepOnly forgets the indexers that are no longer members.
func (w *networkWatch) keepOnly(members []pool.Seen) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.outages, func(id peer.ID, _ outage) bool {
		return !slices.ContainsFunc(members, func(m pool.Seen) bool { return m.ID() == id })
	})
}

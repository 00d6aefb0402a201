package monitor

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// underReplicatedAfter is how long a publisher must have too few replicas before that is reported. Every assignment and
// handoff appears to cause a brief shortfall, because the assigner polls the indexers at different times.
const underReplicatedAfter = 5 * time.Second

// shortfall compares a publisher's replicas with the number that it should have.
type shortfall struct {
	wanted int
	owners int  // number of indexers that ingest the publisher's new content
	stored int  // number of complete replicas of its older content, capped at the desired number
	denied bool // the pool's policy denies the publisher, so a replica can only be copied
}

// shortfalls returns the publishers that have fewer replicas than they should. The replication parameter is the pool's
// default number of replicas.
//
// An owner is counted even if it is lagging or in a planned restart. An indexer that has not been polled yet is assumed
// to have one replica of every publisher. The planner makes the same assumption.
func shortfalls(members []pool.Seen, replication int, requests intents.Requests) map[peer.ID]shortfall {
	unread := 0
	for _, m := range members {
		if m.Facts == nil && m.Awaited {
			unread++
		}
	}
	counts := countReplicas(members, replication, requests)
	maps.DeleteFunc(counts, func(_ peer.ID, s shortfall) bool {
		return min(s.owners, s.stored)+unread >= s.wanted
	})
	return counts
}

// countReplicas counts the replicas of all publishers on the members that respond or are restarting.
func countReplicas(members []pool.Seen, replication int, requests intents.Requests) map[peer.ID]shortfall {
	type replicas struct {
		owners     int
		logs       logReplicas
		hasContent bool
		hidden     bool // some indexer hides the content
		deleted    bool // the pool has deleted the content
		unexpired  bool // some indexer has not found the publisher to have expired
	}
	all := make(map[peer.ID]*replicas)
	for _, m := range members {
		if m.Facts == nil {
			continue
		}
		for _, role := range m.Facts.Roles {
			r := all[role.Publisher]
			if r == nil {
				r = new(replicas)
				all[role.Publisher] = r
			}
			r.hasContent = r.hasContent || role.Mark != "" || role.Log != nil && role.Log.HasItems()
			r.unexpired = r.unexpired || !pool.HasExpired(role)
			r.logs.add(m.ID(), role, m.Missing && !m.Resting)
			if m.Missing && !m.Resting {
				continue
			}
			if role.Role == admin.RoleOwner && (!m.Facts.Frozen || m.Resting) {
				r.owners++
			}
			r.deleted = r.deleted || role.Obstacles.Deleted
			r.hidden = r.hidden || pool.HidesContent(role)
		}
	}
	wantedFor := wantedReplicas(members, replication, requests)
	counts := make(map[peer.ID]shortfall, len(all))
	for id, r := range all {
		wanted := wantedFor(id)
		s := shortfall{wanted: wanted, owners: r.owners, stored: wanted, denied: !requests.Policy.Allows(id)}
		if r.deleted || !r.unexpired || s.denied && (!r.hasContent || r.hidden) { // lookups do not depend on it
			s.owners = wanted
		} else {
			s.stored = r.logs.count(wanted)
		}
		counts[id] = s
	}
	return counts
}

// logReplicas has the reports about one publisher.
type logReplicas struct {
	kept     []segment.Report
	absent   map[peer.ID]segment.Report
	replaced []peer.ID
	// isFetching is true if a log lists additions that the publisher has not failed to serve.
	isFetching bool
}

func (r *logReplicas) add(member peer.ID, role *admin.PublisherRole, isAbsent bool) {
	log := role.Log
	switch {
	case log == nil:
	case !isAbsent:
		r.kept, r.replaced = append(r.kept, log.Report), append(r.replaced, log.Replaces...)
		r.isFetching = r.isFetching || role.Pending > len(log.Remains.Failing)
	case r.absent == nil:
		r.absent = map[peer.ID]segment.Report{member: log.Report}
	default:
		r.absent[member] = log.Report
	}
}

// count returns the number of replicas, up to a limit.
func (r *logReplicas) count(limit int) int {
	for _, member := range r.replaced {
		delete(r.absent, member)
	}
	if len(r.absent) == 0 && !r.isFetching {
		// No further machine could restore a lost item that its publisher does not serve. Like any gap, it costs no redundancy.
		return placement.Redundancy(placement.WithoutLostItems(r.kept), nil, limit)
	}
	return placement.Redundancy(r.kept, slices.Collect(maps.Values(r.absent)), limit)
}

// wantedReplicas returns a function that returns the number of replicas that a publisher should have.
func wantedReplicas(members []pool.Seen, replication int, requests intents.Requests) func(peer.ID) int {
	pinned := make(map[peer.ID]int)
	for _, m := range members {
		for _, id := range m.Preset {
			pinned[id]++
		}
	}
	for _, pin := range requests.Pins {
		pinned[pin.Publisher] += len(pin.Indexers)
	}
	configured := make(map[peer.ID]int, len(requests.Copies))
	for _, c := range requests.Copies {
		configured[c.Publisher] = c.Copies
	}
	return func(id peer.ID) int {
		wanted := replication
		if n := configured[id]; n > 0 {
			wanted = n
		}
		if n := pinned[id]; n > 0 {
			wanted = min(wanted, n)
		}
		return wanted
	}
}

// underReplicated summarizes the publishers that have had too few replicas for at least underReplicatedAfter.
type underReplicated struct {
	publishers int
	example    peer.ID // the affected publisher with the lowest ID, so that the text is stable
	shortfall          // the replica counts of the example publisher
}

// headline returns a sentence such as "16 publishers are under-replicated", without a full stop.
func (u underReplicated) headline() string {
	if u.publishers == 1 {
		return "1 publisher is under-replicated"
	}
	return text.Count(u.publishers, "publisher") + " are under-replicated"
}

// ReplicaWatch finds under-replicated publishers for the health condition, the metric and the page. It is safe for
// concurrent use.
type ReplicaWatch struct {
	controller *control.Controller
	last       memo.Last[struct{}, underReplicated]
	// firstSeen records when each current shortfall was first seen. The lock of the cache above guards it.
	firstSeen map[peer.ID]time.Time
	counted   poolState // likewise

	lastSurvival memo.Last[string, survival]
	judged       survivalWatch // guarded by the lock of lastSurvival
}

// NewReplicaWatch returns a ReplicaWatch for ctl's pool.
func NewReplicaWatch(ctl *control.Controller) *ReplicaWatch {
	return &ReplicaWatch{
		controller:   ctl,
		last:         memo.Last[struct{}, underReplicated]{Age: time.Second, Rest: 30},
		lastSurvival: memo.Last[string, survival]{Age: time.Second, Rest: 30},
	}
}

// current returns a cached summary of the under-replicated publishers. The cache limits the computation to about 3 % of
// a CPU.
func (w *ReplicaWatch) current() underReplicated {
	return w.last.Get(struct{}{}, func(now time.Time) underReplicated {
		return w.update(w.currentShortfalls(now), now)
	})
}

// update records the current shortfalls, and summarizes those that have lasted for underReplicatedAfter.
func (w *ReplicaWatch) update(short map[peer.ID]shortfall, now time.Time) underReplicated {
	var u underReplicated
	since := make(map[peer.ID]time.Time, len(short))
	for id, s := range short {
		start, known := w.firstSeen[id]
		if !known {
			start = now
		}
		since[id] = start
		if now.Sub(start) < underReplicatedAfter {
			continue
		}
		u.publishers++
		if u.example == "" || id < u.example {
			u.example, u.shortfall = id, s
		}
	}
	w.firstSeen = since
	return u
}

// Detail returns the detail text for the condition health.UnderReplicated, or "" if no publisher is under-replicated.
func (w *ReplicaWatch) Detail(time.Time) string {
	u := w.current()
	if u.publishers == 0 {
		return ""
	}
	return u.headline() + "; " + u.exampleText()
}

// card describes the condition health.UnderReplicated on the pool page. Only operators see the example.
func (w *ReplicaWatch) card(operator bool) (c card) {
	u := w.current()
	if u.publishers == 0 { // the condition is about to end
		return c
	}
	c.summary = u.headline()
	if operator {
		c.Text = u.exampleText()
	}
	return c
}

func (u underReplicated) exampleText() string {
	content, replicas := "new", u.owners
	if u.stored < u.owners {
		content, replicas = "older", u.stored
	}
	detail := fmt.Sprintf("for example, %s content of %s has %d of %s", content, u.example, replicas, text.Count(u.wanted, "replica"))
	if u.denied {
		detail += ", and can only be copied from another indexer while the pool denies that publisher"
	}
	return detail
}

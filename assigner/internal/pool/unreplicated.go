package pool

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file lets lookups do without an indexer that stays off after a site-wide power loss.
//
// No daemon then remembers the indexer's last report, and the pool map can be a minute older. That is harmless if the pool has
// reported only content that has a second replica. The pool reports other content only after holdings.ReportedAfter. Before that,
// the active assigner marks the indexer as unreplicated. The mark is saved with the operator settings, so it is on the assigner's
// disk and on all responding indexers. After a restart, the assigner passes an indexer's entry in the map on to frontends only if
// nobody has such a mark.
//
// A whole zone may stay off, so a replica in the same zone does not count, and the marks are not expected from that zone.
//
// No mark is saved while no assigner is active, or if the active one cannot reach the indexer. An indexer that no assigner
// polls therefore stops the age of its advertisements, so that the pool reports them only once they are replicated.

const (
	// unreplicatedPrefix is the prefix of the replicated keys that are the marks.
	unreplicatedPrefix = "unreplicated "
	// unmarkAfter is how long the others must keep up with an indexer before its mark is deleted, if they are never level with it.
	// It limits the rate of writes.
	unmarkAfter = 30 * time.Second
)

// ReplicationMarks sets, deletes and interprets the marks of indexers with unreplicated content. Config.Requests stores them.
type ReplicationMarks struct {
	cfg       *Config
	registry  *Registry
	mapReader *MapReader
}

func unreplicatedKey(id peer.ID) string { return unreplicatedPrefix + id.String() }

// MappedReplicas returns the value of admin.Coverage.Replicas for an indexer that is known only from a pool map. It returns 0 if
// the pool may have reported content that only this indexer has, and for all other indexers.
func (rm *ReplicationMarks) MappedReplicas(id peer.ID, now time.Time) int {
	rm.registry.mu.Lock()
	defer rm.registry.mu.Unlock()
	n := rm.registry.byID(id)
	if n == nil || !n.fromMap || rm.mapReader.hasUnmerged() || rm.cfg.Pending() || rm.cfg.Absent(now) > 0 {
		return 0
	}
	domains := make(map[placement.Domain]bool)
	for _, other := range rm.registry.members {
		failedTogether := other.fromMap && other.facts.Domain() == n.facts.Domain()
		if !failedTogether && (!other.up() || other.mapRead.oldUnread || other.intents.err != nil) {
			return 0 // it may have the only copy of the mark, or a newer map
		}
		domains[other.facts.Domain()] = true
	}
	// With two domains, the other one may have been down, so that only the intents file had the mark.
	markLost := rm.cfg.Requests.Lost() && len(domains) <= 2
	if markLost || rm.cfg.Requests.Value(unreplicatedKey(id)) != "" {
		return 0
	}
	return n.facts.mappedReplicas
}

// run keeps the marks up to date until ctx is canceled.
func (rm *ReplicationMarks) run(ctx context.Context) {
	if rm.cfg.Replication == 1 {
		return
	}
	var watches map[peer.ID]*replicationWatch
	var compared []Seen
	var failures wait.Streak
	for range wait.Ticks(ctx, holdings.UnreplicatedEvery) {
		if rm.registry.replicas() < 2 {
			watches, compared = nil, nil
			continue
		}
		now := time.Now()
		members := rm.registry.Members(now)
		watches = watchReplication(watches, compared, members, now)
		compared = members
		if active, _ := rm.cfg.Active(); !active {
			continue
		}
		err := rm.cfg.Requests.ChangeValues(unreplicatedPrefix, func(marks map[string]string) error {
			updateMarks(marks, watches, members, now)
			return nil
		})
		if err != nil {
			rm.cfg.Logger.Log(ctx, failures.Fail(slog.LevelWarn), "cannot record which indexers have unreplicated content", "err", err)
		} else {
			failures.End()
		}
	}
}

// updateMarks sets and deletes marks. It leaves those of indexers that have not been polled unchanged.
func updateMarks(marks map[string]string, watches map[peer.ID]*replicationWatch, members []Seen, now time.Time) {
	current := make(map[string]bool, len(watches))
	for id, w := range watches {
		key := unreplicatedKey(id)
		current[key] = true
		if w.overdue {
			marks[key] = "true"
		} else if w.level || now.Sub(w.timelySince) >= unmarkAfter {
			delete(marks, key)
		}
	}
	if len(members) > 0 && len(watches) == len(members) {
		maps.DeleteFunc(marks, func(key, _ string) bool { return !current[key] }) // these indexers have left the pool
	}
}

// replicationWatch tracks how long the other members take to get one indexer's content.
type replicationWatch struct {
	// target is the state that the others have to reach next. They are not compared with the newest state alone, because they never
	// reach that under continuous ingest.
	target      *Facts
	replicated  time.Time // the others have all content that the indexer had at this time
	overdue     bool      // that was more than holdings.UnreplicatedAfter ago
	timelySince time.Time // when it was last overdue, or when the watch began
	// level is true if the indexer responds or has shut down, and the others have all of its content. Its mark is then deleted
	// immediately, because the assigner may stop with the indexer. Its successor would take the mark as a sign of lost content.
	level bool
	// missing has the publishers of which the others lack content that the indexer had at the last comparison.
	missing map[peer.ID]bool
}

// watchReplication returns an updated watch for each member that has been polled. compared is the snapshot of the previous call.
func watchReplication(previous map[peer.ID]*replicationWatch, compared, members []Seen, now time.Time) map[peer.ID]*replicationWatch {
	changed, all := Changed(compared, members)
	narrowed := members
	if !all {
		narrowed = Only(members, changed)
	}
	stored := rolesByPublisher(narrowed)
	watches := make(map[peer.ID]*replicationWatch, len(members))
	for i, m := range members {
		if m.Facts == nil || m.FromMap || m.LostDisk {
			continue
		}
		w := previous[m.ID()]
		if w == nil {
			w = &replicationWatch{target: m.Facts, replicated: now, timelySince: now}
		}
		if all {
			w.missing = make(map[peer.ID]bool)
		}
		for _, id := range changed {
			delete(w.missing, id)
		}
		for _, id := range stored.missing(narrowed[i].Facts) {
			w.missing[id] = true
		}
		switch {
		case canWatch(m.Facts) && len(w.missing) == 0:
			w.target, w.replicated = m.Facts, m.Facts.rolesReadAt
			if !m.Up {
				w.replicated = now // it is presumed to ingest nothing
			}
		case !w.target.rolesReadAt.After(w.replicated), now.Sub(w.target.rolesReadAt) > holdings.UnreplicatedAfter:
			w.target = m.Facts // reaching the old target would show nothing new
		case w.reachedTarget(members, m.Facts):
			w.target, w.replicated = m.Facts, w.target.rolesReadAt
		}
		w.overdue = now.Sub(w.replicated) > holdings.UnreplicatedAfter
		w.level = (m.Up || !m.Facts.awayUntil.IsZero()) && canWatch(m.Facts) && len(w.missing) == 0
		if w.overdue {
			w.timelySince = now
		}
		watches[m.ID()] = w
	}
	return watches
}

// canWatch reports whether the reports of an indexer can show that its content is replicated.
func canWatch(f *Facts) bool {
	return f.Replicas() >= 2
}

// reachedTarget reports whether the others have the content of w.target. current is the state from which w.missing was derived.
func (w *replicationWatch) reachedTarget(members []Seen, current *Facts) bool {
	if !canWatch(w.target) {
		return false
	}
	if w.target.condition() != current.condition() {
		return len(rolesByPublisher(members).missing(w.target)) == 0
	}
	for id := range w.missing {
		if w.target.Role(id) == current.Role(id) {
			return false
		}
	}
	changed := current.changedSince(&w.target.roleSet)
	return len(rolesByPublisher(Only(members, changed)).missing(w.target.only(changed))) == 0
}

// storedRoles lists the last known roles of the members, by publisher.
type storedRoles map[peer.ID][]storedRole

type storedRole struct {
	member *Seen
	role   *admin.PublisherRole
}

func rolesByPublisher(members []Seen) storedRoles {
	stored := make(storedRoles)
	for i := range members {
		m := &members[i]
		for n := 0; n < m.Publishers() && !m.LostDisk; n++ {
			role := m.Facts.Roles[n]
			stored[role.Publisher] = append(stored[role.Publisher], storedRole{m, role})
		}
	}
	return stored
}

// missing returns the publishers of which the responding members in other domains lack content that an indexer had in the state f. An
// indexer whose replica is down is thus marked even before it has new content, in case the assigner fails next.
func (s storedRoles) missing(f *Facts) (publishers []peer.ID) {
	var others []holdings.Replica
	for _, role := range f.Roles {
		others = others[:0]
		needed := (&Seen{Facts: f}).Replica(role)
		for _, other := range s[role.Publisher] {
			if other.member.Facts.Domain() != f.Domain() {
				others = append(others, other.member.Replica(other.role))
			}
		}
		if !holdings.Compare(others, needed, holdings.ConfirmedContent, 1).Enough() {
			publishers = append(publishers, role.Publisher)
		}
	}
	return publishers
}

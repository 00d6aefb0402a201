package pool

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// This file tracks indexers whose content the pool has lost.
//
// If an indexer restarts with an empty disk, it responds at its old address with a new identity. Its old content may
// then be missing from the pool. The same happens when an indexer is removed too early. Until other indexers have that
// content, the pool keeps a placeholder for the old indexer, called a lost member. It has no address, and is never polled.
// While it is listed, frontends report a partial result instead of "not found". Package lost has its form on the wire.

// maxLostRoles limits the total number of publisher roles that the pool remembers for lost indexers. Without a limit, a
// faulty indexer could add any number of lost indexers by reporting a new identity at each poll. A faulty pool map
// could also list any number of them.
//
// Each lost indexer also adds work to every lookup, so it counts as lostMemberCost additional roles.
const (
	maxLostRoles   = 100_000
	lostMemberCost = 100
)

var errLostDisk = errors.New("it is gone, and other indexers have not fetched all of its content yet: to abandon that content, " +
	"remove the indexer")

// LostMembers adds the placeholders for lost indexers to the Registry, and removes them once their content is no longer missing.
type LostMembers struct {
	cfg      *Config
	registry *Registry
	// added is signalled when a placeholder is added to the members.
	added chan struct{}

	// overflow is true if maxLostRoles was reached, so that some lost indexer has no placeholder. Registry.mu guards it.
	overflow bool
}

func newLostMembers(cfg *Config, registry *Registry) *LostMembers {
	return &LostMembers{cfg: cfg, registry: registry, added: make(chan struct{}, 1)}
}

// Listed returns the URLs under which pool maps and the API list the member.
func (s Seen) Listed() admin.PoolMember {
	if !s.LostDisk {
		return s.PoolMember
	}
	url := lost.Of(s.ID()).URL()
	return admin.PoolMember{Find: url, Ingest: url, Admin: url}
}

// listed is like Seen.Listed. The caller holds mu.
func (n *Member) listed() admin.PoolMember {
	return Seen{PoolMember: n.PoolMember, Facts: n.facts, LostDisk: n.lostDisk}.Listed()
}

// add adds a placeholder member for an indexer that is gone. The placeholder lists only the publishers with
// content that the other members do not have. If there are no such publishers, it adds nothing. The caller holds
// Registry.mu.
func (l *LostMembers) add(f *Facts, now time.Time) {
	if l.registry.byID(f.ID) != nil || l.givenUp(f.ID) {
		return
	}
	roles := l.missingRoles(l.registry.snapshots(now), f)
	if len(roles) == 0 {
		return
	}
	gone := *f
	gone.SetRoles(roles)
	f = &gone
	kept := lostMemberCost + len(f.Roles)
	for _, n := range l.registry.members {
		if n.lostDisk {
			kept += lostMemberCost + len(n.facts.Roles)
		}
	}
	if kept > maxLostRoles {
		l.overflow = true
		l.cfg.Logger.Error("too many lost indexers to track another one; lookups that find nothing return 503 until the assigner restarts",
			"indexer", f.ID, "publishers", len(f.Roles))
		return
	}
	n := newMember(now)
	n.lostDisk = true
	n.facts, n.poll.err, n.poll.failingSince, n.poll.lastSuccess = f, errLostDisk, now.Add(-l.cfg.Grace), now
	n.started, n.history.state = true, StateLost // so that Run starts no goroutines for the placeholder
	l.registry.add(n)
	l.cfg.Events.Add(events.Event{Kind: EventMember, Indexer: f.ID, State: StateLost,
		Text: fmt.Sprintf("gone, with content of %s that other indexers have yet to fetch", text.Count(len(f.Roles), "publisher"))})
	l.registry.noteChange()
	wait.Wake(l.added)
}

// trackRestoreLoss handles an indexer that has fewer publishers after a restart, because it was restored from a
// snapshot. It adds a placeholder member that represents the content of the missing publishers. The caller holds Registry.mu.
func (l *LostMembers) trackRestoreLoss(n *Member, old, f *Facts, now time.Time) {
	var roles []admin.PublisherRole
	for _, r := range old.Roles {
		released := n.steps.underway[r.Publisher] != nil && n.steps.underway[r.Publisher].Kind == plan.Release
		if f.Role(r.Publisher) == nil && r.Mark != "" && !released {
			roles = append(roles, *r)
		}
	}
	// Each restore gets its own placeholder ID. Otherwise an operator who abandons the content lost in one restore
	// would also abandon the content lost in the next.
	id, err := multihash.Sum(fmt.Appendf(nil, "what %s has lost at %d", old.ID, f.Node.Started.UnixNano()), multihash.SHA2_256, -1)
	if len(roles) == 0 || err != nil {
		return
	}
	gone := &Facts{ID: peer.ID(id), Frozen: true, Usage: -1, Node: admin.NodeStatus{Zone: old.Node.Zone}}
	if l.isLastReportSufficient(nil, old) {
		gone.mappedReplicas = max(old.Replicas(), old.mappedReplicas) // so the placeholder does not wait for broken publishers
	}
	gone.SetRoles(roles)
	l.add(gone, now)
}

// addFromMap adds a placeholder member for each lost indexer that a pool map lists. The map may also list
// members that were removed from the pool file or DNS while this assigner was not running. They get placeholders too,
// but only if one of this pool's assigners wrote the map. ownMap is true if the caller already knows that.
// The caller holds Registry.mu.
func (l *LostMembers) addFromMap(m *admin.PoolMap, ownMap bool, now time.Time) {
	own := (m.Assigner == l.cfg.ID || l.cfg.Standby || ownMap) && l.cfg.Absent(now) == 0
	for _, mm := range m.Members {
		// The address may have responded with a new identity before the map was read.
		mayBeSame := func(n *Member) bool { return n.Admin == mm.Admin && (n.facts == nil || n.facts.ID == mm.ID) }
		left := own && !slices.ContainsFunc(l.registry.members, mayBeSame)
		if mm.ID != "" && (left || lost.IsURL(mm.Admin)) {
			l.add(FactsOf(mm), now)
		}
	}
}

// givenUpPrefix is the prefix of the replicated keys that record which lost indexers an operator has removed. Each
// value is the time of the removal.
const (
	givenUpPrefix = "given-up "
	maxGivenUp    = 1000
)

func (l *LostMembers) givenUp(id peer.ID) bool {
	return l.cfg.Requests.Value(givenUpPrefix+id.String()) != ""
}

// GiveUp abandons the content of a lost indexer. Both assigners then drop the indexer's placeholder, even though no
// other indexer has that content.
func (l *LostMembers) GiveUp(id peer.ID) error {
	err := l.cfg.Requests.ChangeValues(givenUpPrefix, func(values map[string]string) error {
		oldestFirst := slices.SortedFunc(maps.Keys(values), func(a, b string) int { return strings.Compare(values[a], values[b]) })
		for _, key := range oldestFirst[:max(0, len(values)-maxGivenUp+1)] {
			delete(values, key)
		}
		values[givenUpPrefix+id.String()] = time.Now().UTC().Format(time.RFC3339)
		return nil
	})
	if err == nil {
		l.Drop(id, "an operator removed it")
	}
	return err
}

// cancelGiveUp undoes GiveUp for an indexer that has rejoined the pool as member n. Otherwise the pool would ignore a
// later loss of the same indexer.
func (l *LostMembers) cancelGiveUp(n *Member, id peer.ID) {
	if !l.givenUp(id) || l.cfg.Requests.Current().Removes(n.url, id) {
		return
	}
	err := l.cfg.Requests.ChangeValues(givenUpPrefix+id.String(), func(values map[string]string) error {
		clear(values)
		return nil
	})
	if err != nil {
		l.cfg.Logger.Warn("cannot record that a lost indexer has returned", "indexer", id, "err", err)
	}
}

// Drop removes the placeholder for the lost indexer with the given ID, and reports whether it existed.
func (l *LostMembers) Drop(id peer.ID, why string) bool {
	l.registry.mu.Lock()
	defer l.registry.mu.Unlock()
	i := slices.IndexFunc(l.registry.members, func(n *Member) bool { return n.lostDisk && n.facts.ID == id })
	if i < 0 {
		return false
	}
	l.cfg.Events.Add(events.Event{
		Kind:    EventMember,
		Indexer: id,
		State:   StateRemoved,
		Text:    "lost indexer dropped: " + why,
	})
	l.registry.remove(l.registry.members[i])
	l.registry.noteChange()
	return true
}

// DropReplaced removes the placeholder for a lost indexer once its content is on other indexers, has expired, or was abandoned by an
// operator.
func (l *LostMembers) DropReplaced(now time.Time) {
	members := l.registry.Members(now)
	isAwaited := func(r admin.PublisherRole) bool { return !hasExpiredInPool(members, r.Publisher) }
	for _, m := range members {
		if !m.LostDisk {
			continue
		}
		if l.givenUp(m.ID()) {
			l.Drop(m.ID(), "an operator removed it")
			continue
		}
		missing := l.missingRoles(members, m.Facts)
		if len(missing) == 0 {
			l.Drop(m.ID(), "other indexers have its content")
		} else if !slices.ContainsFunc(missing, isAwaited) {
			l.Drop(m.ID(), "the publishers of its missing content have expired")
		}
	}
}

// Missed returns the number of publishers that would have missing content without the given indexer.
func (l *LostMembers) Missed(id peer.ID, now time.Time) int {
	l.registry.mu.Lock()
	defer l.registry.mu.Unlock()
	n := l.registry.byID(id)
	if n == nil {
		return 0
	}
	return len(l.missingRoles(l.registry.snapshots(now), n.facts))
}

// missingRoles finds the publishers for which some content is only on the departed indexer, and returns that indexer's
// roles for them. It is also used for an indexer that is about to leave.
func (l *LostMembers) missingRoles(members []Seen, departed *Facts) (roles []admin.PublisherRole) {
	others := slices.DeleteFunc(slices.Clone(members), func(m Seen) bool { return m.ID() == departed.ID })
	sufficient := l.isLastReportSufficient(others, departed)
	for _, r := range departed.Roles {
		if departed.wasEmpty(r) || r.Obstacles.Deleted || HasExpired(r) {
			continue
		}
		mayHaveMore := !sufficient && (r.Role != admin.RoleHolder || !departed.Frozen)
		if !replaces(others, departed, r) || mayHaveMore && !hasCaughtUp(others, departed, r) {
			missing := *r
			// Frontends would otherwise do without a role that lists no content.
			missing.Unsure = r.Unsure || r.Mark == "" && departed.wasStarting(r)
			roles = append(roles, missing)
		}
	}
	return roles
}

// wasEmpty reports whether the indexer had no content for one of its roles.
func (f *Facts) wasEmpty(r *admin.PublisherRole) bool {
	listsContent := r.Unsure || r.Mark != "" || r.Multihashes > 0 || r.Height > 0 || r.Log != nil && r.Log.HasItems()
	return !f.rolesReadAt.IsZero() && !listsContent && !f.wasStarting(r)
}

// HoldsNothing reports whether the indexer gave up a publisher before it had any of its content.
func (f *Facts) HoldsNothing(r *admin.PublisherRole) bool {
	return r.Role == admin.RoleHolder && f.wasEmpty(r)
}

// wasStarting reports whether the indexer has probably ingested a chain after its last poll. That is the case if it had not failed to
// fetch from the publisher, and either had pending ads or had only just been given the publisher.
func (f *Facts) wasStarting(r *admin.PublisherRole) bool {
	since, empty := f.emptySince[r.Publisher]
	justAssigned := empty && f.rolesReadAt.Sub(since) < RefreshFacts
	return !f.rolesReadAt.IsZero() && r.Role == admin.RoleOwner && r.LastError == "" && (r.Pending > 0 || justAssigned)
}

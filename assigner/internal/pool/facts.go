package pool

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fullness"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// StaleAfter is how long an indexer keeps a publisher from which it has never fetched an ad. After that time, the
// assigner unassigns the publisher, unless the announce table still has an announce from it. Without this limit, forged
// announces would fill the pool with publishers.
const StaleAfter = time.Hour

// holdJitter is the tolerance for comparing the end times of a maintenance hold, the period in which a restarting
// indexer promises to ingest nothing. End times that differ by less are treated as equal.
const holdJitter = 5 * time.Second

// Facts is the state of an indexer. It normally comes from one poll. If the indexer has not responded yet, it may come
// from the pool map (see mapread.go). Once shared, a Facts value is immutable; each poll creates a new one.
type Facts struct {
	ID    peer.ID
	Plain bool // the indexer has no roles API
	// checkpointsAt is when the indexer's progress was last requested. It is set only without the roles API.
	checkpointsAt   time.Time
	checkpointsTook time.Duration // how long the last request for the indexer's progress took
	Frozen          bool
	// HeldUntil is the time until which a restarting indexer has promised to ingest no new content (its maintenance
	// hold). It is zero if there is no such promise.
	HeldUntil time.Time
	awayUntil time.Time // when an indexer that is shutting down expects to be back; zero for other indexers
	Usage     float64   // percentage of its file system in use; -1 if unknown
	Node      admin.NodeStatus
	roleSet
	version        string            // the version of Roles
	cursor         string            // for the next request for changes; empty if the indexer does not report changes
	Preferred      []peer.ID         // publishers with content here, but not assigned here; sorted
	Unassigned     *admin.Unassigned // content that belongs to no publisher assigned to the indexer; may be nil
	returned       []admin.ReturnedPublisher
	rolesReadAt    time.Time // when Roles was read
	preferredStale bool      // the last attempt to read Preferred failed
	// emptySince records when the indexer got each publisher for which it has no ads yet. The times are on the
	// assigner's clock; see dateEmptyRoles.
	emptySince map[peer.ID]time.Time
	// mappedReplicas is admin.MappedMember.Replicas, if the state comes from a pool map. trackRestoreLoss sets it too.
	mappedReplicas int
}

// Replicas returns the value of admin.Coverage.Replicas at the last poll, or 0 if the indexer has not been polled.
func (f *Facts) Replicas() int {
	if f.Unassigned != nil {
		return 0
	}
	return f.Node.Replicas
}

// Applies reports whether the indexer applies the given version of the pool's policy.
func (f *Facts) Applies(policy *poolpolicy.Policy) bool {
	return f.Node.Rules != nil && f.Node.Rules.PoolPolicy == policy.Digest()
}

// Domain returns the indexer's failure domain.
func (f *Facts) Domain() placement.Domain { return placement.DomainOf(f.ID, f.Node.Zone) }

// IsDamaged reports whether the indexer may have lost content.
func (f *Facts) IsDamaged() bool { return f.Node.Damaged || f.Node.LostShare > 0 }

// HasSecret reports whether the indexer has an index secret, without which it shares no logs.
func (f *Facts) HasSecret() bool { return f.Node.SecretID != "" && f.Node.SecretID != roleops.NoSecret }

// Resting reports whether the indexer is shutting down, or is briefly frozen for maintenance. Like an indexer that is down, it keeps its
// publishers until the grace period ends.
func (f *Facts) Resting(now time.Time, grace time.Duration) bool {
	if !f.Frozen {
		return now.Before(f.awayUntil.Add(grace))
	}
	return f.Node.FrozenBy == admin.FrozenByMaintenance && now.Before(f.HeldUntil.Add(grace))
}

// Same reports whether two states of an indexer are equivalent for planning and for the pool map. Differences in load are ignored.
func (f *Facts) Same(g *Facts) bool {
	if (f.Unassigned == nil) != (g.Unassigned == nil) || f.awayUntil.IsZero() != g.awayUntil.IsZero() {
		return false
	}
	return f.ID == g.ID && f.Frozen == g.Frozen && f.HeldUntil.Sub(g.HeldUntil).Abs() < holdJitter &&
		f.Node.Unwritable == g.Node.Unwritable && f.Plain == g.Plain && f.Node.Zone == g.Node.Zone &&
		f.Node.Replicas == g.Node.Replicas && f.Node.OwnOnly == g.Node.OwnOnly && slices.Equal(f.Preferred, g.Preferred) &&
		slices.EqualFunc(f.Roles, g.Roles, func(a, b *admin.PublisherRole) bool {
			if a == b {
				return true
			}
			if a.Log != nil && b.Log != nil {
				return a.Publisher == b.Publisher && a.Role == b.Role && a.Log.Outline() == b.Log.Outline()
			}
			return a.Publisher == b.Publisher && a.Role == b.Role && (a.Unsure == b.Unsure || !f.Frozen) && a.Continued == b.Continued &&
				a.Log == b.Log
		})
}

// dateEmptyRoles sets f.emptySince. It finds the publishers that the indexer keeps but has no ads or content for, and
// records when the indexer got each of them. previous is the result of the last poll, or nil.
//
// The indexer's clock may be wrong. The time that the indexer reports is therefore used only if there is no previous
// poll. The caller must not have shared f yet.
func (f *Facts) dateEmptyRoles(previous *Facts, now time.Time) {
	var dated map[peer.ID]time.Time
	if previous != nil {
		dated = previous.emptySince
	}
	f.emptySince = make(map[peer.ID]time.Time)
	for id := range f.unmarked {
		r := f.Role(id)
		if f.Plain || !hasNoAds(r) || r.Since.IsZero() {
			continue
		}
		since, ok := dated[r.Publisher]
		switch {
		case ok && previous.Role(r.Publisher).Since.Equal(r.Since): // not reassigned since the last poll
		case previous == nil:
			since = wait.Past(r.Since, now)
		default:
			since = now
		}
		f.emptySince[r.Publisher] = since
	}
}

// hasNoAds reports whether an indexer is known to have neither advertisements nor content for a role.
func hasNoAds(r *admin.PublisherRole) bool {
	hasSegments := r.Log != nil && (len(r.Log.Segments) > 0 || r.Log.IsUnnamed)
	return !hasSegments && !r.Unsure && r.Mark == "" && r.Pending == 0 && r.Multihashes == 0
}

// Held converts the indexer's roles to the planner's representation.
func (f *Facts) Held(now time.Time) []plan.Held {
	hs := make([]plan.Held, 0, len(f.Roles))
	for _, r := range f.Roles {
		h := heldOf(r)
		since, empty := f.emptySince[r.Publisher]
		h.Stale = empty && now.Sub(since) > StaleAfter
		hs = append(hs, h)
	}
	return hs
}

// heldOf converts one role. It does not set Stale.
func heldOf(r *admin.PublisherRole) plan.Held {
	h := plan.Held{
		Publisher: r.Publisher, IsOwner: r.Role == admin.RoleOwner, Since: r.Since, Vote: voteOf(r),
		Load: r.MultihashesPerSecond, Weight: r.RateWeight,
		Unproven: r.Height == 0 && r.Pending == 0, Excluded: r.Obstacles.Denied || r.Obstacles.Blocked,
		Chain: plan.ChainProgress{
			Continued: r.Continued, Mark: r.Mark, Height: r.Height, Pending: r.Pending,
			IsEmpty: hasNoAds(r), IsCurrent: isCurrent(r), IsStalled: isStalled(r),
		},
	}
	if r.Log != nil {
		h.Log, h.HasLog, h.IsReader = r.Log.Report, true, r.Log.Duty == placement.Read
	} else if h.IsOwner {
		h.Log.Role = segment.Owner
	}
	return h
}

// isCurrent reports whether an indexer knows at least one advertisement of a publisher, and has applied all that it knows.
func isCurrent(r *admin.PublisherRole) bool {
	return r.Mark != "" && r.Pending == 0 && r.Gaps == 0 && !r.Unsure
}

// isStalled reports whether an indexer cannot or may not reach a publisher.
func isStalled(r *admin.PublisherRole) bool { return r.Obstacles.Unreachable || r.Obstacles.Denied }

// Replica converts one of the member's roles to the input of holdings.Compare.
func (s *Seen) Replica(r *admin.PublisherRole) holdings.Replica {
	f := s.Facts
	return holdings.Replica{
		CoveredPublisher: &admin.CoveredPublisher{Publisher: r.Publisher, Role: r.Role, Log: r.Log, Unsure: r.Unsure},
		Indexer:          f.ID, Zone: f.Node.Zone, Frozen: f.Frozen && !s.Resting, Unavailable: s.Missing, Damaged: f.IsDamaged(),
	}
}

// HidesContent reports whether an indexer hides some of a publisher's content, because of its policy or because the
// publisher is inactive. It ignores the policy for a publisher that the whole pool denies, whose content is replicated as usual.
func HidesContent(r *admin.PublisherRole) bool {
	return (r.Obstacles.Blocked || r.Obstacles.Hidden) && !r.Obstacles.Denied || r.Obstacles.Inactive
}

// Room returns the number of bytes that the indexer can store before it freezes, or -1 if that is unknown.
func (f *Facts) Room() int64 {
	v, ok := fullness.Tightest(f.Node)
	if !ok {
		return -1
	}
	return v.Room
}

// PlainFacts builds the Facts of an indexer without the roles API from its status and assignments. The progress of each
// publisher is marked as unknown.
func PlainFacts(st admin.Status, assigned []admin.Assignment) *Facts {
	f := &Facts{ID: st.ID, Plain: true, Frozen: st.Frozen, Usage: st.Usage, rolesReadAt: time.Now()}
	roles := make([]admin.PublisherRole, 0, len(assigned))
	for _, as := range assigned {
		roles = append(roles, admin.PublisherRole{Publisher: as.Publisher, Role: admin.RoleOwner, Continued: as.Continued, Unsure: true})
	}
	f.SetRoles(roles)
	return f
}

// FactsOf returns the state of an indexer according to its entry in a pool map.
func FactsOf(m admin.MappedMember) *Facts {
	f := &Facts{ID: m.ID, Plain: m.Plain, Frozen: m.Frozen, Usage: -1, mappedReplicas: m.Replicas, awayUntil: m.AwayUntil}
	f.Node.Zone = api.PlainText(m.Zone, maxZone)
	if !m.HeldUntil.IsZero() {
		f.HeldUntil, f.Node.FrozenBy = m.HeldUntil, admin.FrozenByMaintenance
	}
	roles := make([]admin.PublisherRole, 0, len(m.Publishers))
	for _, p := range m.Publishers {
		roles = append(roles, admin.PublisherRole{
			Publisher: p.Publisher,
			Role:      p.Role,
			Log:       p.Log,
			Continued: p.Continued,
			Mark:      p.Mark,
			Height:    p.Height,
			Addr:      p.Addr,
			Unsure:    p.Unsure || p.Log == nil, // the map is of an older release, or the indexer is Plain
		})
	}
	f.SetRoles(roles)
	return f
}

// Mapped converts the indexer's state f to an entry of the pool map. It is the inverse of FactsOf.
func (f *Facts) Mapped(adminURL string) admin.MappedMember {
	m := admin.MappedMember{
		ID:         f.ID,
		Admin:      adminURL,
		Zone:       f.Node.Zone,
		Plain:      f.Plain,
		Frozen:     f.Frozen,
		AwayUntil:  f.awayUntil,
		Replicas:   max(f.Replicas(), f.mappedReplicas),
		Publishers: make([]admin.MappedPublisher, 0, len(f.Roles)),
	}
	if f.Node.FrozenBy == admin.FrozenByMaintenance {
		m.HeldUntil = f.HeldUntil
	}
	for _, r := range f.Roles {
		m.Publishers = append(m.Publishers, f.mappedRole(r))
	}
	return m
}

// mappedRole converts one of the indexer's roles to an entry of the pool map.
func (f *Facts) mappedRole(r *admin.PublisherRole) admin.MappedPublisher {
	p := admin.MappedPublisher{
		Publisher: r.Publisher,
		Role:      r.Role,
		Log:       r.Log,
		Continued: r.Continued,
		Mark:      r.Mark,
		Height:    r.Height,
		Unsure:    r.Unsure,
		Addr:      r.Addr,
	}
	if f.Plain {
		p.Mark = "" // omit the checkpoint, which a reader of the map would mistake for current progress
	}
	return p
}

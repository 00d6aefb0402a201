package pool

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// replaces reports whether lookups can do without one role of an indexer that has left the pool, or is about to; see missingRoles.
func replaces(others []Seen, departed *Facts, role *admin.PublisherRole, requireSameBranch bool) bool {
	role = withoutInheritedCheckpoint(role)
	var replicas []holdings.Replica
	for i := range others {
		if f := others[i].Facts; f != nil && f.Role(role.Publisher) != nil {
			r := others[i].Replica(f.Role(role.Publisher))
			r.Unavailable = !others[i].Up // an indexer that cannot write still has its content
			if requireSameBranch {
				r.Known = f.branches
			}
			replicas = append(replicas, r)
		}
	}
	needed := (&Seen{Facts: departed}).Replica(role)
	needed.FromAssigner = false // its own ranges suffice, unless Top shows content beyond them
	scope := holdings.ReportedContent
	if role.Role == admin.RoleOwner && slices.ContainsFunc(role.Ranges, func(r admin.Range) bool { return r.To == "" }) {
		scope = holdings.ConfirmedContent
	}
	return holdings.Compare(replicas, needed, scope, 1).Enough()
}

// isLastReportSufficient reports whether the other members have all confirmed content that a departed indexer's last report omits. A
// replicated pool confirms such content only once a second indexer has it (see holdings.Confirmed), so that is the case unless a second
// indexer is absent too. An entry of a pool map is older, and suffices under the conditions in unreplicated.go.
func (l *LostMembers) isLastReportSufficient(others []Seen, departed *Facts) bool {
	if slices.ContainsFunc(others, func(m Seen) bool { return !m.Up }) {
		return false
	}
	return canWatch(departed) || departed.mappedReplicas > 1 && l.cfg.Requests.Value(unreplicatedKey(departed.ID)) == ""
}

// onlyRangesOfHolder omits the progress of a holder, and returns other roles unchanged. The checkpoint of a holder passes advertisements at
// which the owners are stuck, and a pool map lacks the digests that would show that. If isLastReportSufficient is true, an assigner has
// already made that comparison.
func onlyRangesOfHolder(role *admin.PublisherRole) *admin.PublisherRole {
	if role.Role != admin.RoleHolder || role.Log != nil {
		return role
	}
	return &admin.PublisherRole{
		Publisher: role.Publisher, Role: role.Role, Ranges: role.Ranges, OffChain: role.OffChain, OffChainParts: role.OffChainParts,
		Spans: role.Spans, Layout: role.Layout,
	}
}

// withoutInheritedCheckpoint clears the checkpoint of an owner that has applied nothing since it took the publisher over. The content
// up to that checkpoint is on other indexers. If the chain has forked since, no owner may ever reach it.
func withoutInheritedCheckpoint(role *admin.PublisherRole) *admin.PublisherRole {
	unchanged := len(role.Ranges) == 1 && role.Ranges[0] == admin.Range{From: role.Mark} && role.Above == 0 && role.Top == 0
	if !unchanged || role.Mark == "" || role.Multihashes > 0 || role.Unsure || role.Filling {
		return role
	}
	empty := *role
	empty.Mark, empty.Height = "", 0
	return &empty
}

// hasCaughtUp reports whether the other members have applied all advertisements that they know. The departed indexer may have
// ingested any of those after its last poll.
func hasCaughtUp(others []Seen, departed *Facts, role *admin.PublisherRole) bool {
	isStuckThere := func(m Seen) bool {
		if !m.Up || m.Facts == nil {
			return false
		}
		own := m.Facts.Role(role.Publisher)
		return own != nil && own.Log != nil && slices.Contains(own.Log.Replaces, departed.ID) || isStuckLike(own, role)
	}
	if slices.ContainsFunc(others, isStuckThere) {
		return true
	}
	had := *withoutInheritedCheckpoint(role) // ignore the advertisements that only the departed indexer knew, and had not fetched
	had.Pending, had.Gaps, had.LeftOut, had.Unsure = 0, 0, 0, false
	readings := Readings(others, role.Publisher)
	for i := range readings {
		readings[i].Known = nil
	}
	readings = append(readings, judge.Reading{Indexer: departed.ID, Silent: true, Plain: departed.Plain, PublisherRole: had})
	return judge.Coverage(readings, Unread(others)).State.Found()
}

// isStuckLike reports whether an owner fails at the same advertisements as a departed one did. It may never catch up, because the
// publisher has lost their entries. The numbers of applied advertisements may differ, because they include abandoned branches; replaces
// compares that content.
func isStuckLike(owner, departed *admin.PublisherRole) bool {
	isFailing := func(r *admin.PublisherRole) bool {
		return r != nil && r.Role == admin.RoleOwner && r.LastError != "" && r.Layout != nil
	}
	if !isFailing(owner) || !isFailing(departed) || owner.Mark != departed.Mark {
		return false
	}
	return owner.Layout.Merged && owner.Pending <= departed.Pending && owner.Gaps <= departed.Gaps
}

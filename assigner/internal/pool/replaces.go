package pool

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// replaces reports whether lookups can do without one role of an indexer that has left the pool, or is about to; see missingRoles.
func replaces(others []Seen, departed *Facts, role *admin.PublisherRole) bool {
	if departed.Plain {
		return slices.ContainsFunc(others, func(m Seen) bool { return hasReadAgain(m, role) })
	}
	var replicas []holdings.Replica
	for i := range others {
		if f := others[i].Facts; f != nil && f.Role(role.Publisher) != nil {
			r := others[i].Replica(f.Role(role.Publisher))
			r.Unavailable = !others[i].Up // an indexer that cannot write still has its content
			replicas = append(replicas, r)
		}
	}
	return holdings.Compare(replicas, (&Seen{Facts: departed}).Replica(role), holdings.ConfirmedContent, 1).Enough()
}

// hasReadAgain reports whether a member has stored a whole chain, as far as a departed indexer without the roles API had. That indexer
// has reported no height, so a member at another checkpoint counts only while it reaches the publisher.
func hasReadAgain(m Seen, departed *admin.PublisherRole) bool {
	if !m.Up || m.Facts.Frozen || m.Facts.IsDamaged() {
		return false
	}
	r := m.Facts.Role(departed.Publisher)
	if r == nil || r.Role != admin.RoleOwner || r.Continued != "" || !isCurrent(r) {
		return false
	}
	hasItems := r.Log == nil || placement.Covers([]segment.Report{r.Log.Report}, placement.Logged(r.Log.Report))
	return hasItems && (r.Mark == departed.Mark || !isStalled(r) && r.LastError == "")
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

// hasCaughtUp reports whether the other members have applied all advertisements that they know. The departed indexer may have
// ingested any of those after its last poll.
func hasCaughtUp(others []Seen, departed *Facts, role *admin.PublisherRole) bool {
	hasReplaced := func(m Seen) bool {
		if !m.Up || m.Facts == nil {
			return false
		}
		own := m.Facts.Role(role.Publisher)
		return own != nil && own.Log != nil && slices.Contains(own.Log.Replaces, departed.ID)
	}
	if slices.ContainsFunc(others, hasReplaced) {
		return true
	}
	had := *role // ignore the advertisements that only the departed indexer knew, and had not fetched
	had.Pending, had.Gaps, had.LeftOut, had.Unsure = 0, 0, 0, false
	own := judge.Reading{Indexer: departed.ID, Silent: true, Plain: departed.Plain, PublisherRole: had}
	readings := append(Readings(others, role.Publisher), own)
	return judge.Coverage(readings, Unread(others)).State.Found()
}

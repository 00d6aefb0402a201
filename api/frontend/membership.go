package frontend

import (
	"slices"
	"strings"
	"time"
)

// This file decides which indexers a frontend queries when its assigners disagree. Querying one indexer too many causes
// at most a 503, but querying one too few causes a wrong 404, so the frontend includes an indexer if it is unsure.

// failoverGrace is the grace period for an assigner failover. When the active assigner stops responding, the frontend
// keeps querying the indexers in that assigner's last member list for this long. The list may include an indexer that
// was added just before the failure, and the standby assigner needs time to learn of that indexer.
const failoverGrace = 10 * time.Second

// reliesOn reports whether the frontend relies on the assigner whose state is s. The frontend relies on every active
// assigner. It relies on a passive (standby) assigner only while no active assigner knows the complete pool.
func reliesOn(s assignerState, all []assignerState) bool {
	if s.active() {
		return true
	}
	return s.responds() && !slices.ContainsFunc(all, func(o assignerState) bool { return o.active() && !o.pool.Incomplete })
}

// assignedIndexers returns the indexers to query, given the states of all assigners and the previous result.
func assignedIndexers(all []assignerState, previous memberList, now time.Time) memberList {
	if !slices.ContainsFunc(all, assignerState.responds) {
		return previous
	}
	var named memberList
	complete := false
	for _, s := range all {
		trusted := reliesOn(s, all)
		complete = complete || trusted && !s.pool.Incomplete
		justFailed := !s.responds() && !s.pool.Passive && now.Sub(s.respondedAt) < failoverGrace
		// While an assigner starts, all of its members are new to it, but not to other frontends.
		established := slices.ContainsFunc(s.pool.Members, func(m poolMember) bool { return !m.New })
		for _, m := range s.pool.Members {
			// The list of a standby assigner may still contain an indexer that was removed from the pool. So if the
			// frontend does not rely on this assigner, it adds only the indexers that respond and have publishers.
			serving := s.responds() && m.Error == "" && m.Publishers > 0
			if trusted || justFailed || serving {
				named.add(m.Find, m.Ingest, m.ID)
			}
			if trusted && established && m.New {
				named.joining = append(named.joining, strings.TrimRight(m.Find, "/"))
			}
		}
	}
	if !complete {
		return union(named, previous, memberList{incomplete: true})
	}
	return named
}

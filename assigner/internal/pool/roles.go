package pool

import (
	"cmp"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
)

// Values that an indexer reports are clamped to these limits. maxRate is higher than any real ingest rate.
const (
	maxRate    = 1e12 // multihashes per second
	maxSeconds = 1e9
	maxZone    = 64   // characters
	maxError   = 1000 // characters of an error text, which pages and responses to frontends repeat
)

// roleSet holds an indexer's roles. It is immutable once shared. A role that has not changed between two polls is the same pointer
// in both sets, which makes it cheap to find the changes.
type roleSet struct {
	Roles []*admin.PublisherRole // sorted by publisher
	index map[peer.ID]int        // each publisher's index in Roles

	owned        int
	neverFetched int
	unmarked     map[peer.ID]bool // includes every publisher without a checkpoint
}

// SetRoles sorts the roles, removes duplicate publishers, clamps the values, and stores the result.
func (s *roleSet) SetRoles(roles []admin.PublisherRole) { *s = newRoleSet(normalize(roles)) }

// newRoleSet takes roles that are sorted by publisher.
func newRoleSet(roles []*admin.PublisherRole) roleSet {
	s := roleSet{Roles: roles, index: make(map[peer.ID]int, len(roles)), unmarked: make(map[peer.ID]bool)}
	for n, r := range roles {
		s.index[r.Publisher] = n
		s.count(r, 1)
	}
	return s
}

// count adds a role to the summary if delta is 1, and removes it if delta is -1.
func (s *roleSet) count(r *admin.PublisherRole, delta int) {
	if r.NeverFetched {
		s.neverFetched += delta
	}
	if r.Role == admin.RoleOwner {
		s.owned += delta
	}
	if delta > 0 && r.Mark == "" {
		s.unmarked[r.Publisher] = true
	} else {
		delete(s.unmarked, r.Publisher)
	}
}

// normalize sorts the roles, removes duplicate publishers, and clamps the values.
func normalize(roles []admin.PublisherRole) []*admin.PublisherRole {
	all := make([]*admin.PublisherRole, len(roles))
	for n, r := range roles {
		r.MultihashesPerSecond = min(max(r.MultihashesPerSecond, 0), maxRate)
		r.RateWeight = min(max(r.RateWeight, 0), 1)
		r.IndexSeconds = min(max(r.IndexSeconds, 0), maxSeconds)
		if len(r.LastError) > maxError {
			r.LastError = api.PlainText(r.LastError[:min(len(r.LastError), utf8.UTFMax*maxError)], maxError)
		}
		all[n] = &r // a copy, so that one unchanged role does not keep a whole response in memory
	}
	return sortRoles(all)
}

// sortRoles sorts by publisher, and keeps the first role of each.
func sortRoles(roles []*admin.PublisherRole) []*admin.PublisherRole {
	slices.SortStableFunc(roles, func(a, b *admin.PublisherRole) int { return cmp.Compare(a.Publisher, b.Publisher) })
	return slices.CompactFunc(roles, func(a, b *admin.PublisherRole) bool { return a.Publisher == b.Publisher })
}

// with returns the set after a delta. It does not modify s.
func (s roleSet) with(delta []admin.PublisherRole, removed []peer.ID) roleSet {
	changed := normalize(delta)
	isNew := func(r *admin.PublisherRole) bool { return s.Role(r.Publisher) == nil }
	if len(removed) > 0 || slices.ContainsFunc(changed, isNew) {
		gone := make(map[peer.ID]bool, len(removed))
		for _, id := range removed {
			gone[id] = true
		}
		kept := slices.DeleteFunc(slices.Clone(s.Roles), func(r *admin.PublisherRole) bool { return gone[r.Publisher] })
		return newRoleSet(sortRoles(append(changed, kept...)))
	}
	if len(changed) > 0 {
		s.Roles, s.unmarked = slices.Clone(s.Roles), maps.Clone(s.unmarked)
	}
	for _, r := range changed {
		n := s.index[r.Publisher]
		s.count(s.Roles[n], -1)
		s.count(r, 1)
		s.Roles[n] = r
	}
	return s
}

// only returns the roles for the given publishers.
func (s *roleSet) only(publishers []peer.ID) roleSet {
	var roles []*admin.PublisherRole
	for _, id := range publishers {
		if r := s.Role(id); r != nil {
			roles = append(roles, r)
		}
	}
	return newRoleSet(sortRoles(roles))
}

// changedSince returns the publishers whose role may differ from that in an earlier set, including added and removed ones.
func (s *roleSet) changedSince(earlier *roleSet) (publishers []peer.ID) {
	a, b := earlier.Roles, s.Roles
	if len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) {
		return nil
	}
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(a) > 0 && len(b) > 0 && a[0] == b[0]:
			a, b = a[1:], b[1:]
		case len(b) == 0 || len(a) > 0 && a[0].Publisher < b[0].Publisher:
			publishers, a = append(publishers, a[0].Publisher), a[1:]
		case len(a) == 0 || b[0].Publisher < a[0].Publisher:
			publishers, b = append(publishers, b[0].Publisher), b[1:]
		default:
			publishers, a, b = append(publishers, a[0].Publisher), a[1:], b[1:]
		}
	}
	return publishers
}

// Role returns the indexer's role for the publisher, or nil.
func (s *roleSet) Role(publisher peer.ID) *admin.PublisherRole {
	n, ok := s.index[publisher]
	if !ok {
		return nil
	}
	return s.Roles[n]
}

// owns reports whether the indexer has the owner role for the publisher, even if it is frozen.
func (s *roleSet) owns(publisher peer.ID) bool {
	r := s.Role(publisher)
	return r != nil && r.Role == admin.RoleOwner
}

// Owned returns the number of publishers that the indexer owns.
func (s *roleSet) Owned() int { return s.owned }

// NeverFetched returns the number of roles with admin.PublisherRole.NeverFetched.
func (s *roleSet) NeverFetched() int { return s.neverFetched }

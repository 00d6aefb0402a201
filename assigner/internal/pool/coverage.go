package pool

import (
	"reflect"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// Coverage returns what the indexer stores, as the assigner reports them to frontends. It is sorted by publisher.
func (f *Facts) Coverage() []admin.CoveredPublisher {
	all, _ := f.CoverageSince(new(Facts))
	return all
}

// CoversLike reports whether a role that is the same in both states has the same entry in their Coverage. earlier may be nil.
func (f *Facts) CoversLike(earlier *Facts) bool {
	return earlier != nil && f.ID == earlier.ID && f.rolesReadAt.IsZero() == earlier.rolesReadAt.IsZero()
}

// CoverageSince returns the entries of Coverage that have changed since an earlier state, and the publishers that no longer have an
// entry. It examines only the roles that have changed, which is enough if CoversLike is true.
func (f *Facts) CoverageSince(earlier *Facts) (changed []admin.CoveredPublisher, removed []peer.ID) {
	publishers := f.changedSince(&earlier.roleSet)
	changed = make([]admin.CoveredPublisher, 0, len(publishers))
	for _, id := range publishers {
		before, after := earlier.covered(id), f.covered(id)
		switch {
		case reflect.DeepEqual(before, after):
		case after == nil:
			removed = append(removed, id)
		default:
			changed = append(changed, *after)
		}
	}
	return changed, removed
}

// covered returns a publisher's entry in Coverage, or nil. CoversLike must compare the fields of f on which it depends.
func (f *Facts) covered(publisher peer.ID) *admin.CoveredPublisher {
	r := f.Role(publisher)
	// If a role that holds nothing had an entry, frontends would require a complete replica in its place, and the chain may never have
	// been fetched.
	if r == nil || f.HoldsNothing(r) {
		return nil
	}
	return &admin.CoveredPublisher{
		Publisher: r.Publisher, Role: r.Role, Log: r.Log, Mark: r.Mark, Height: r.Height, Unsure: r.Unsure, Hidden: r.Obstacles.Inactive,
	}
}

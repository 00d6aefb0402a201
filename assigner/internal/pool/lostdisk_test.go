package pool

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// TestEmptyRoleOfLostIndexerIgnoresItsClock gives a publisher to an indexer whose clock is wrong. If the indexer is lost right after the
// next poll, it may have content of that publisher. If it had still fetched nothing a minute later, it has none.
func TestEmptyRoleOfLostIndexerIgnoresItsClock(t *testing.T) {
	assigned := time.Now()
	for _, skew := range []time.Duration{-time.Hour, 0, time.Hour} {
		poll := func(previous *Facts, at time.Time) *Facts {
			f := &Facts{ID: "lost", rolesReadAt: at}
			f.SetRoles([]admin.PublisherRole{{Publisher: "publisher", Role: admin.RoleOwner, Since: assigned.Add(skew)}})
			f.dateEmptyRoles(previous, at)
			return f
		}
		first := poll(new(Facts), assigned.Add(time.Second))
		if missing := new(LostMembers).missingRoles(nil, first, true); len(missing) != 1 || !missing[0].Unsure {
			t.Errorf("skew %v, lost after a second: the missing roles are %+v, want one with unknown content", skew, missing)
		}
		if missing := new(LostMembers).missingRoles(nil, poll(first, assigned.Add(time.Minute)), true); len(missing) != 0 {
			t.Errorf("skew %v, lost after a minute: the missing roles are %+v, want none", skew, missing)
		}
	}
}

// The lost owner had applied an abandoned branch too, and had not finished its merges. Neither is a reason to wait for the lost entries.
func TestOwnerThatIsStuckAtTheSameAdHasCaughtUp(t *testing.T) {
	stuck := func(applied uint64, merged bool) *admin.PublisherRole {
		return &admin.PublisherRole{
			Publisher: "publisher", Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "58", Height: 58,
			Above: applied, Pending: 1, LastError: "entries: status 404", Layout: &admin.Layout{Complete: true, Merged: merged},
		}
	}
	owner := &Facts{ID: "owner"}
	owner.SetRoles([]admin.PublisherRole{*stuck(15, true)})
	if !hasCaughtUp([]Seen{{Facts: owner, Up: true}}, &Facts{ID: "lost"}, stuck(17, false)) {
		t.Error("the new owner has not caught up, want it to replace the lost one")
	}
}

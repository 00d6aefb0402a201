package pool

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/announcetest"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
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
		if missing := new(LostMembers).missingRoles(nil, first); len(missing) != 1 || !missing[0].Unsure {
			t.Errorf("skew %v, lost after a second: the missing roles are %+v, want one with unknown content", skew, missing)
		}
		if missing := new(LostMembers).missingRoles(nil, poll(first, assigned.Add(time.Minute))); len(missing) != 0 {
			t.Errorf("skew %v, lost after a minute: the missing roles are %+v, want none", skew, missing)
		}
	}
}

// The publisher has lost the entries of an advertisement, so the new owner never finishes. It says that it has all that the lost one had.
func TestOwnerThatIsStuckAtTheSameAdHasCaughtUp(t *testing.T) {
	stuck := roletest.Owner("publisher", 58)
	stuck.Pending, stuck.LastError = 1, "entries: status 404"
	for _, replaces := range [][]peer.ID{nil, {"lost"}} {
		own := stuck
		own.Log = &admin.Log{Report: stuck.Log.Report, Replaces: replaces}
		owner := &Facts{ID: "owner"}
		owner.SetRoles([]admin.PublisherRole{own})
		if got, want := hasCaughtUp([]Seen{{Facts: owner, Up: true}}, &Facts{ID: "lost"}, &stuck), replaces != nil; got != want {
			t.Errorf("the owner replaces %q: got %v, want %v", replaces, got, want)
		}
	}
}

func TestLostPlainIndexerIsReplacedByReadingItsChainsAgain(t *testing.T) {
	lost := &Facts{ID: "lost", Plain: true}
	lost.SetRoles([]admin.PublisherRole{{Publisher: "p", Role: admin.RoleOwner, Mark: "ad 1"}})
	for name, tc := range map[string]struct {
		change     func(*admin.PublisherRole)
		isReplaced bool
	}{
		"has read everything":        {func(*admin.PublisherRole) {}, true},
		"has a backlog":              {func(r *admin.PublisherRole) { r.Pending = 1 }, false},
		"has continued the lost one": {func(r *admin.PublisherRole) { r.Continued = "lost" }, false},
		"cannot reach the publisher": {func(r *admin.PublisherRole) { r.Obstacles.Unreachable = true }, false},
		"lacks items":                {func(r *admin.PublisherRole) { *r = roletest.WithSegments("p", admin.RoleOwner, "-+") }, false},
	} {
		role, owner := roletest.Owner("p", 2), &Facts{ID: "owner"}
		tc.change(&role)
		owner.SetRoles([]admin.PublisherRole{role})
		if missing := newPool().Lost.missingRoles([]Seen{{Facts: owner, Up: true}}, lost); len(missing) == 0 != tc.isReplaced {
			t.Errorf("an owner that %s: got the missing roles %+v, want none: %v", name, missing, tc.isReplaced)
		}
	}
}

// An older release has listed the content as ranges, which need not have a checkpoint.
func TestRoleInAnOlderPoolMapHasUnknownContent(t *testing.T) {
	id := announcetest.Publisher(1)
	stored := fmt.Sprintf(`{"ID":%[1]q,"Publishers":[{"Publisher":%[1]q,"Role":"holder","Ranges":[],"Spans":[{"From":"a","To":"b"}],
		"Top":3,"OffChain":true,"OffChainParts":["import"],"Layout":{"Order":["a","b"]}}]}`, id)
	var m admin.MappedMember
	if err := json.Unmarshal([]byte(stored), &m); err != nil {
		t.Fatal(err)
	}
	f, owner := FactsOf(m), &Facts{ID: "owner"}
	owner.SetRoles([]admin.PublisherRole{roletest.Owner(id, 3)})
	if missing := newPool().Lost.missingRoles([]Seen{{Facts: owner, Up: true}}, f); len(missing) != 1 || hasNoAds(f.Role(id)) {
		t.Errorf("got the missing roles %+v, want the one in the map", missing)
	}
}

package assigner

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

func TestCoverageFeedSendsOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, q := realID(t, 11), realID(t, 12)
		roles := []admin.PublisherRole{
			{Publisher: p, Role: admin.RoleOwner, Mark: "m", Pending: 1},
			{Publisher: q, Role: admin.RoleOwner, Mark: "m"},
		}
		facts := pool.Facts{ID: realID(t, 1)}
		snapshot := func(time.Time) coverageSnapshot {
			return coverageSnapshot{PoolCoverage{Members: make([]CoveredMember, 1)}, []*pool.Facts{new(facts)}}
		}
		var feed coverageFeed
		var cursor string
		for _, step := range []struct {
			name             string
			change           func()
			complete         bool
			changed, removed []peer.ID
		}{
			{name: "first request", change: func() {}, complete: true, changed: []peer.ID{p, q}},
			{name: "no change", change: func() {}},
			{name: "irrelevant change", change: func() { roles[0].LastError = "connection refused" }},
			{name: "progress", change: func() { roles[1].Mark = "n" }, changed: []peer.ID{q}},
			{name: "release", change: func() { roles = roles[:1] }, removed: []peer.ID{q}},
			{name: "freeze", change: func() { facts.Frozen = true }},
			{name: "another indexer", change: func() { facts.ID = realID(t, 2) }, complete: true, changed: []peer.ID{p}},
			{name: "restarted assigner", change: func() { feed = coverageFeed{} }, complete: true, changed: []peer.ID{p}},
			{name: "expired cursor", complete: true, changed: []peer.ID{p}, change: func() {
				for range coverageVersions {
					time.Sleep(coverageAge)
					feed.respond(coverageQuery{}, snapshot)
				}
			}},
		} {
			step.change()
			facts.SetRoles(roles)
			time.Sleep(coverageAge)
			var got coverageDelta
			if err := json.Unmarshal(feed.respond(coverageQuery{wantsCursor: true, since: cursor}, snapshot), &got); err != nil {
				t.Fatal(err)
			}
			want := memberDelta{Since: cursor, Removed: step.removed}
			if step.complete {
				want.Since = ""
			}
			isUnchanged := func(entry admin.CoveredPublisher) bool { return !slices.Contains(step.changed, entry.Publisher) }
			want.Publishers = slices.DeleteFunc(facts.Coverage(), isUnchanged)
			if !reflect.DeepEqual(got.Members[0], want) || len(want.Publishers) != len(step.changed) {
				t.Errorf("%s: got %+v, want %+v", step.name, got.Members[0], want)
			}
			cursor = got.Cursor
		}

		// A script sends no cursor.
		if got := string(feed.respond(coverageQuery{}, snapshot)); !strings.Contains(got, p.String()) || strings.Contains(got, "Cursor") {
			t.Errorf("without the parameter: got %s, want the complete list and no cursor", got)
		}
		first := feed.respond(coverageQuery{wantsCursor: true, since: "unknown"}, snapshot)
		if second := feed.respond(coverageQuery{wantsCursor: true, since: "other"}, snapshot); &first[0] != &second[0] {
			t.Error("the complete response was encoded again for another unknown cursor")
		}
	})
}

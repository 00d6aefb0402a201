package pool

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// TestStaleRoleIgnoresClockSkew covers a publisher from which its owner has never fetched an ad. Clock skew must not affect when the
// assigner considers the assignment stale and releases it. An early release would interrupt a new publisher's first sync. Late releases
// would let such assignments use up the quota for unknown publishers.
func TestStaleRoleIgnoresClockSkew(t *testing.T) {
	const day = 24 * time.Hour
	for name, test := range map[string]struct {
		offset     time.Duration // the time of the assignment by the indexer's clock, relative to the first poll that reports it
		seenBefore bool          // whether the assigner had polled the indexer before the assignment existed
		staleAt    time.Duration
	}{
		"correct clock":                    {0, true, StaleAfter},
		"clock behind":                     {-day, true, StaleAfter},
		"clock ahead":                      {day, true, StaleAfter},
		"clock ahead, assigner restarts":   {day, false, StaleAfter},
		"correct clock, assigner restarts": {-StaleAfter / 2, false, StaleAfter / 2},
	} {
		t.Run(name, func(t *testing.T) {
			start := time.Now()
			p, n := newPool(), newMember(start)
			n.Admin = "http://indexer.example"
			p.Registry.members = []*Member{n}
			if test.seenBefore {
				recordPoll(p, n.Admin, &Facts{ID: "indexer"}, nil, start)
			}
			for _, elapsed := range []time.Duration{0, test.staleAt - time.Second, test.staleAt + time.Second} {
				now := start.Add(elapsed)
				f := &Facts{ID: "indexer"}
				f.SetRoles([]admin.PublisherRole{{Publisher: "publisher", Role: admin.RoleOwner, Since: start.Add(test.offset).UTC()}})
				recordPoll(p, n.Admin, f, nil, now)
				if got, want := f.Held(now)[0].Stale, elapsed > test.staleAt; got != want {
					t.Errorf("after %v: stale is %v, want %v", elapsed, got, want)
				}
			}
		})
	}
}

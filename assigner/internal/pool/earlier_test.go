package pool

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// TestEarlierReportIsRecentAndHasTheSameContent polls a holder every 2 seconds. Its height is the number of seconds since the first poll.
func TestEarlierReportIsRecentAndHasTheSameContent(t *testing.T) {
	start := time.Unix(1_700_000_000, 0)
	poll := func(previous *Facts, second uint64, change func(*Facts, *admin.PublisherRole)) *Facts {
		f := &Facts{ID: "x"}
		role := admin.PublisherRole{Publisher: "p", Role: admin.RoleHolder, Ranges: []admin.Range{{To: "a"}}, Height: second}
		change(f, &role)
		f.SetRoles([]admin.PublisherRole{role})
		f.continueHistory(previous, start.Add(time.Duration(second)*time.Second))
		return f
	}
	unchanged := func(*Facts, *admin.PublisherRole) {}

	var last *Facts
	for second := uint64(0); second <= 60; second += 2 {
		last = poll(last, second, unchanged)
		earlier := last.earlierReport(last.Role("p"))
		if second < 6 {
			continue
		}
		if earlier == nil || second-earlier.Height < 5 || second-earlier.Height > 12 {
			t.Fatalf("after %d s: got %+v, want a report that is 5 to 12 s old", second, earlier)
		}
	}

	for name, test := range map[string]struct {
		second uint64
		change func(*Facts, *admin.PublisherRole)
	}{
		"an outage":         {90, unchanged},
		"a restart":         {62, func(f *Facts, _ *admin.PublisherRole) { f.Node.Started = start }},
		"a takeover":        {62, func(_ *Facts, r *admin.PublisherRole) { r.Role = admin.RoleOwner }},
		"a filled span":     {62, func(_ *Facts, r *admin.PublisherRole) { r.Spans = []admin.Range{{From: "b", To: "c"}} }},
		"a merge":           {62, func(_ *Facts, r *admin.PublisherRole) { r.Multihashes++ }},
		"off-chain content": {62, func(_ *Facts, r *admin.PublisherRole) { r.OffChain = true }},
	} {
		f := poll(last, test.second, test.change)
		if earlier := f.earlierReport(f.Role("p")); earlier != nil {
			t.Errorf("after %s: got the report of second %d, want none", name, earlier.Height)
		}
	}
}

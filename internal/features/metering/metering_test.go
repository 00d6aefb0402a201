package metering

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

func member(publisher string, multihashes uint64, from, to string) *Member {
	m := &Member{Chains: map[string]Chain{"p": {Publisher: publisher, Ranges: []admin.Range{{From: from, To: to}}}}}
	m.Providers = []Provider{{ProviderID: "p", Multihashes: multihashes, Slots: multihashes}}
	m.Totals.Active = Total{Entries: multihashes, Slots: multihashes, ValueBytes: 8 * multihashes}
	return m
}

func TestMergeCountsReplicasOnce(t *testing.T) {
	for name, members := range map[string][]*Member{
		"two replicas, one behind":    {member("a", 90, "", ""), member("a", 100, "", "")},
		"a handoff":                   {member("a", 60, "", "m"), member("a", 40, "m", "")},
		"a replica and a surplus":     {member("a", 60, "", "m"), member("a", 100, "", "")},
		"two replicas with handoffs":  {member("a", 60, "", "m"), member("a", 40, "m", ""), member("a", 70, "", "n"), member("a", 30, "n", "")},
		"two publishers, one replica": {member("a", 60, "", ""), member("b", 40, "", "")},
	} {
		got := Merge(members)
		want := Provider{ProviderID: "p", Multihashes: 100, Slots: 100}
		if len(got.Providers) != 1 || got.Providers[0] != want || got.Totals.Active != (Total{Entries: 100, Slots: 100, ValueBytes: 800}) {
			t.Errorf("%s: got %+v, want 100 multihashes", name, got)
		}
	}
}

package metering

import "testing"

func member(publisher string, multihashes uint64, replicas int) *Member {
	m := &Member{Replicas: replicas, Chains: map[string]Chain{"p": {Publisher: publisher}}}
	m.Providers = []Provider{{ProviderID: "p", Multihashes: multihashes, Slots: multihashes}}
	m.Totals.Active = Total{Entries: multihashes, Slots: multihashes, ValueBytes: 8 * multihashes}
	return m
}

func TestMergeCountsReplicasOnce(t *testing.T) {
	for name, members := range map[string][]*Member{
		"two replicas, one behind":       {member("a", 90, 2), member("a", 100, 2)},
		"a replica that is being copied": {member("a", 10, 2), member("a", 100, 2)},
		"one replica on two machines":    {member("a", 60, 1), member("a", 40, 1)},
		"two replicas on four machines":  {member("a", 60, 2), member("a", 40, 2), member("a", 70, 2), member("a", 30, 2)},
		"two publishers, one replica":    {member("a", 60, 0), member("b", 40, 0)},
	} {
		got := Merge(members)
		want := Provider{ProviderID: "p", Multihashes: 100, Slots: 100}
		if len(got.Providers) != 1 || got.Providers[0] != want || got.Totals.Active != (Total{Entries: 100, Slots: 100, ValueBytes: 800}) {
			t.Errorf("%s: got %+v, want 100 multihashes", name, got)
		}
	}
}

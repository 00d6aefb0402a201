package metering

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

func TestSegmentsAreCountedOnce(t *testing.T) {
	for _, test := range []struct {
		name   string
		counts []uint64
		want   uint64
	}{
		{"two complete replicas", []uint64{90, 90}, 90},
		{"a chain that has outgrown its first machines", []uint64{60, 60, 30, 30}, 90},
		{"a replica that is being copied", []uint64{90, 10}, 90},
	} {
		var members []*Member
		for _, n := range test.counts {
			// An owner's role has an open range, whichever segments it has.
			m := &Member{Replicas: 2, Chains: map[string]Chain{"p": {Publisher: "p", Ranges: []admin.Range{{}}}}}
			m.Providers = []Provider{{ProviderID: "p", Multihashes: n, Slots: n}}
			members = append(members, m)
		}
		if got := Merge(members).Providers[0].Multihashes; got != test.want {
			t.Errorf("%s: got %d multihashes, want %d", test.name, got, test.want)
		}
	}
}

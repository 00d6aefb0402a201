package frontend

import (
	"reflect"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

func TestAssignerChangesAreApplied(t *testing.T) {
	type list = []admin.CoveredPublisher
	p, q := admin.CoveredPublisher{Publisher: "p"}, admin.CoveredPublisher{Publisher: "q"}
	newer := admin.CoveredPublisher{Publisher: "p", Hidden: true}
	for _, tc := range []struct {
		name    string
		members []admin.Coverage
		want    list // nil for an error
	}{
		{"complete list", []admin.Coverage{{Publishers: list{newer}}}, list{newer}},
		{"no change", []admin.Coverage{{Since: "1"}}, list{p, q}},
		{"progress", []admin.Coverage{{Since: "1", Publishers: list{newer}}}, list{q, newer}},
		{"removal", []admin.Coverage{{Since: "1", Removed: []peer.ID{"p", "unknown"}}}, list{q}},
		{"another cursor", []admin.Coverage{{Since: "2"}}, nil},
		{"another indexer", []admin.Coverage{{Since: "1", ID: "other"}}, nil},
		{"another position", []admin.Coverage{{}, {Since: "1"}}, nil},
	} {
		base := poolCoverage{Cursor: "1", Members: []coveredMember{{Coverage: admin.Coverage{Publishers: list{p, q}}}}}
		var next poolCoverage
		for _, c := range tc.members {
			next.Members = append(next.Members, coveredMember{Coverage: c})
		}
		err := next.complete(base)
		if got := next.Members[0].Publishers; (err != nil) != (tc.want == nil) || !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%s: got %+v, %v; want %+v", tc.name, got, err, tc.want)
		}
		if !reflect.DeepEqual(base.Members[0].Publishers, list{p, q}) {
			t.Errorf("%s: the earlier report was modified", tc.name)
		}
	}
}

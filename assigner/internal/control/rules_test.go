package control

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

func TestDescribeDifferences(t *testing.T) {
	current := poolpolicy.Of(poolstate.Set{"policy": {Stamp: 1, Value: "policy deny"}})
	version := current.Digest()
	member := func(host string, rules *admin.Rules) pool.Seen {
		facts := &pool.Facts{Node: admin.NodeStatus{Rules: rules}}
		return pool.Seen{PoolMember: admin.PoolMember{Admin: "http://" + host}, Up: true, Facts: facts}
	}
	for _, test := range []struct {
		other     *admin.Rules
		frontends map[string][]string
		want      string
	}{
		{&admin.Rules{PoolPolicy: version}, map[string][]string{"0123abcd": {"f:1", "g:1"}}, ""},
		{nil, nil, "not supported by the release on b:1"},
		{&admin.Rules{}, nil, "has not been applied on b:1"},
		{&admin.Rules{PoolPolicy: version, Deleting: true}, nil, "has not been applied on b:1"},
		{&admin.Rules{PoolPolicy: version, Policy: "other"}, nil, "own policies differ"},
		{&admin.Rules{PoolPolicy: version, Denylist: "0123abcdef"}, nil, "0123abcd on b:1, but none on a:1"},
		{&admin.Rules{PoolPolicy: version}, map[string][]string{"0123abcd": {"f:1"}, "none": {"g:1"}}, "frontends' denylists differ"},
	} {
		members := []pool.Seen{member("a:1", &admin.Rules{PoolPolicy: version}), member("b:1", test.other), {}}
		if got := describeDifferences(members, current, test.frontends); !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("with %+v, got %q, want %q", test.other, got, test.want)
		}
	}
}

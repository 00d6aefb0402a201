package poolpolicy

import (
	"fmt"
	"maps"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/segment"
)

func TestExpiriesAreBoundedAndNeverMoveBack(t *testing.T) {
	publisher := func(n int) peer.ID {
		hash, _ := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1)
		return peer.ID(hash)
	}
	values, added := make(map[string]string), make(map[peer.ID]segment.Time)
	for n := 1; n <= maxExpired+1; n++ {
		added[publisher(n)] = segment.Time(n)
	}
	AddExpiries(values, added)
	AddExpiries(values, map[peer.ID]segment.Time{publisher(5): 3})
	values[ExpiredPrefix+publisher(6).String()] = "9223372036854775807"

	state := make(poolstate.Set)
	for key, value := range values {
		state[key] = poolstate.Entry{Stamp: 1, Value: value}
	}
	policy := Of(state)
	got := maps.Collect(policy.Expiries())
	if len(got) != maxExpired || got[publisher(1)] != 0 || got[publisher(5)] != 5 || got[publisher(6)] != 0 {
		t.Errorf("got %d expiries with the times %d, %d and %d, want %d with 0, 5 and 0",
			len(got), got[publisher(1)], got[publisher(5)], got[publisher(6)], maxExpired)
	}
	if !policy.IsEmpty() || policy.Denies(publisher(5)) {
		t.Error("an expiry restricts a publisher, want it to be able to return")
	}
}

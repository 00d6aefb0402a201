package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store"
)

func TestEarlierCheckpointsOfABusyPublisher(t *testing.T) {
	var history checkpointHistory
	now := time.Now()
	report := func(branch string, height uint64) {
		mh, err := multihash.Sum(fmt.Append(nil, branch, height), multihash.SHA2_256, -1)
		if err != nil {
			t.Fatal(err)
		}
		var st store.RoleState
		st.Publisher, st.Role, st.Ad, st.Height = "p", store.RoleOwner, cid.NewCidV1(cid.DagJSON, mh), height
		now = now.Add(time.Second)
		history.record([]store.RoleState{st}, nil, now)
	}
	check := func(when string, current uint64, want ...uint64) {
		t.Helper()
		var got []uint64
		for _, c := range history.earlierCheckpoints("p", current, now) {
			got = append(got, c.Height)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got heights %v, want %v", when, got, want)
		}
	}
	for height := range uint64(1000) {
		report("old", height+1)
	}
	check("after one advertisement per second", 1000, 985, 940)
	if n := len(history.byPublisher["p"]); n > 61 {
		t.Errorf("the history has %d checkpoints, want at most those of one minute", n)
	}
	report("new", 1)
	check("after the publisher restarted its chain", 1)
}

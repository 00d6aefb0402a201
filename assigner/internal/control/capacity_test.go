package control

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/capacity"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

func TestDrainCountsOnlyRoomThatIsLeftForIt(t *testing.T) {
	member := func(id peer.ID, state pool.State, used int64) pool.Seen {
		node := admin.NodeStatus{QuotaBytes: 100, FreezePercent: 100, StoredBytes: used, QuotaUsage: float64(used)}
		return pool.Seen{State: state, Facts: &pool.Facts{ID: id, Node: node}}
	}
	leaving, target := member("leaving", pool.StateActive, 60), member("target", pool.StateActive, 20)
	for name, tc := range map[string]struct {
		other pool.Seen
		want  int64
	}{
		"another member has room":           {member("other", pool.StateActive, 50), 0},
		"both drains fit":                   {member("other", pool.StateDraining, 20), 0},
		"another drain needs part of it":    {member("other", pool.StateDraining, 50), 30},
		"another drain needs more than all": {member("other", pool.StateDraining, 90), 60},
	} {
		if got := missingRoom([]pool.Seen{leaving, target, tc.other}, leaving); got != tc.want {
			t.Errorf("%s: got %d missing bytes, want %d", name, got, tc.want)
		}
	}
	if got := missingRoom([]pool.Seen{leaving, member("other", pool.StateDrained, 0)}, leaving); got != 60 {
		t.Errorf("beside a drained member: got %d missing bytes, want 60", got)
	}
}

func TestOnlyContentBeyondTheRealRoomNeedsMachines(t *testing.T) {
	members := []capacity.Indexer{{Ingests: true, Room: 1000}, {Room: 50}}
	for name, c := range map[string]struct{ unfilled, copying, want int64 }{
		"nothing fits":             {unfilled: 600, want: 300},
		"the rest will fit later":  {unfilled: 1200, copying: 600, want: 0},
		"a part will fit later":    {unfilled: 2000, copying: 600, want: 300},
		"the copies are unrelated": {unfilled: 600, copying: 10, want: 300},
	} {
		got := beyondRoom(plan.Unfilled{Publishers: 1, Bytes: c.unfilled, Copying: c.copying}, 0.5, members)
		if got.Bytes != c.want || (got.Publishers > 0) != (c.want > 0) {
			t.Errorf("%s: got %+v, want %d bytes", name, got, c.want)
		}
	}
}

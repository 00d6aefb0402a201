package plan

import (
	"testing"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

func TestRestartWaitsOnlyForPossibleRepairs(t *testing.T) {
	for name, tc := range map[string]struct {
		differ func(restarting, other *Held)
		cause  holdings.Cause
	}{
		"dead publisher": {func(r, o *Held) { r.Mark, r.Height, o.Stalled = "newer", o.Height+2, true }, holdings.Behind},
		"off-chain":      {func(r, _ *Held) { r.OffChain, r.OffChainParts = true, []string{"import"} }, holdings.OffChain},
	} {
		for repairs, want := range map[bool]holdings.Cause{true: tc.cause, false: holdings.None} {
			restarting, other := ours("x", "p"), ours("y", "p")
			restarting.Compares, other.Compares, other.Held[0].Mark = repairs, true, "older"
			tc.differ(&restarting.Held[0], &other.Held[0])
			got := RestartWait(View{Indexers: []Indexer{restarting, other}, Replication: 2}, "x", 1, 64)
			if got.Result.Cause != want || (got.Publishers == 0) != (want == holdings.None) {
				t.Errorf("%s, release with repairs %v: got %+v, want the cause %d", name, repairs, got, want)
			}
		}
	}
}

package metering

import (
	"fmt"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// If an index is too large to read completely, metering reads a sample. The sample must correct the count of a provider that repeats
// its multihashes. The count of a provider without repetitions must stay exact.
func TestMeteringFromASample(t *testing.T) {
	slowtest.Mark(t)
	const contexts, size = 2000, 50
	s := storetest.Open(t, vfs.NewMem())
	plain, repeating := storetest.NewChain("plain", "plain"), storetest.NewChain("repeating", "repeating")
	for n := range uint64(contexts) {
		storetest.Write(t, s, plain.Next(fmt.Sprint(n), "m"), storetest.Content, storetest.MHs(n*size, size)...)
		for _, metadata := range []string{"first", "second"} {
			storetest.Write(t, s, repeating.Next(fmt.Sprint(n), metadata), storetest.Content, storetest.MHs((contexts+n)*size, size)...)
		}
	}
	for _, limits := range []sampleLimits{
		{postings: 60_000, shared: 1 << 19, records: 1 << 20}, {postings: 1 << 20, shared: 40_000, records: 1950},
	} {
		got, all, err := Store{s: s.State}.meter(t.Context(), limits)
		storetest.Must(t, err)
		near := func(n uint64) bool { return math.Abs(float64(n)/(contexts*size)-1) < 0.05 }
		if got["plain"].Multihashes != contexts*size || !near(got["repeating"].Multihashes) || !near(all/2) {
			t.Errorf("limits %+v: got %v and a total of %d, want %d for each provider", limits, got, all, contexts*size)
		}
	}
}

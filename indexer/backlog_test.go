package indexer

import (
	"fmt"
	"math"
	"net/http"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

// TestStatusRequestsDoNotReadTheBacklog detects reads of the backlog by counting allocations, because decoding a backlog row
// allocates. The count covers the whole process, so the test cannot run in parallel with others.
func TestStatusRequestsDoNotReadTheBacklog(t *testing.T) {
	n := startNode(t, nil)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cost := func(backlog int) (allocs float64) {
		id, err := peer.IDFromPrivateKey(newKey(t))
		must(err)
		chain := storefill.NewChain(id, id)
		chain.Addrs = []string{"/dns/a"}
		var ads []store.Advertisement
		for i := range backlog + 1 {
			ads = append(ads, chain.Next(facts.Addition, fmt.Sprint(i), "m"))
		}
		must(storefill.Record(n.ix.store.Reader, id, ads...))
		must(storefill.Upload(n.ix.store.Reader, id, chain.Head, testMH(backlog)))
		must(n.ix.store.Sync())

		allocs = math.Inf(1)
		for range 5 { // take the minimum, to exclude allocations by the indexer's background work
			allocs = min(allocs, testing.AllocsPerRun(1, func() {
				for _, url := range []string{n.find + "/providers/" + id.String(), n.ingest + "/sync/status/ad/" + chain.Head.String()} {
					if status, _, body := n.call(http.MethodGet, url, ""); status != http.StatusOK {
						t.Fatalf("GET %s: got status %d, want 200: %s", url, status, body)
					}
				}
			}))
		}
		return allocs
	}
	short, long := cost(1), cost(1000)
	if long > 1.5*short {
		t.Errorf("got %.0f allocations with a backlog of 1,000 ads, want about the %.0f with a backlog of 1", long, short)
	}
}

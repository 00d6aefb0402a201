package indexer

import (
	"fmt"
	"math"
	"net/http"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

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
		ads := make([]store.AdRef, backlog+1)
		prev := cid.Undef
		for i := range ads {
			ad := cid.NewCidV1(cid.DagJSON, mustSum(fmt.Append(nil, id, i)))
			ads[i] = store.AdRef{Ad: ad, Prev: prev, Pos: store.Position(i + 1)}
			prev = ads[i].Ad
		}
		head := ads[backlog]
		must(n.ix.store.AddPending(id, ads))
		w, err := n.ix.store.Begin(store.Ad{AdRef: head, Publisher: id, Provider: id})
		must(err)
		_, err = w.Commit(store.Effect{Verdict: store.Applied, Provider: &store.ProviderUpdate{Addrs: []string{"/dns/a"}}})
		must(err)
		must(n.ix.store.Sync())

		allocs = math.Inf(1)
		for range 5 { // take the minimum, to exclude allocations by the indexer's background work
			allocs = min(allocs, testing.AllocsPerRun(1, func() {
				for _, url := range []string{n.find + "/providers/" + id.String(), n.ingest + "/sync/status/ad/" + head.Ad.String()} {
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

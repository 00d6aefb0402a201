package ingest

import (
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// TestAgedChainNeedsNoRemovedEntries uses a publisher that serves batches, from which the indexer fetches small entries in advance.
func TestAgedChainNeedsNoRemovedEntries(t *testing.T) {
	t.Parallel()
	const live, removed = 100, 400
	c := newTestChain(t)
	for n := range live + removed {
		c.put(fmt.Sprint(n), testMultihashes(t, fmt.Sprint(n), 1))
		if n >= live {
			c.remove(fmt.Sprint(n - live))
		}
	}
	node := openNode(t, vfs.NewMem(), c)
	node.overHTTP(ipnihttp.NewHandler(c))
	node.notify(c, c.head)
	node.idle()
	fetched := 0
	for n := range removed {
		fetched += c.timesAsked(c.entries(testMultihashes(t, fmt.Sprint(n), 1), 1))
	}
	if fetched > 0 {
		t.Errorf("the entries of %d removed contexts were fetched, want none", fetched)
	}
	for n := removed; n < live+removed; n++ {
		node.wantFound(testMultihashes(t, fmt.Sprint(n), 1), fmt.Sprint(n))
	}
}

// BenchmarkAgedChain compares the first sync of a chain whose content has turned over with its floor, which is to fetch, decode and verify
// each advertisement once. Both figures are CPU time, and include the publisher, which runs in the same process.
func BenchmarkAgedChain(b *testing.B) {
	const live, removed, multihashes = 200, 20_000, 10
	c := newTestChain(b)
	var ads []cid.Cid
	for n := range live + removed {
		ads = append(ads, c.put(fmt.Sprint(n), testMultihashes(b, fmt.Sprint(n), multihashes)))
		if n >= live {
			ads = append(ads, c.remove(fmt.Sprint(n-live)))
		}
	}
	measure := func(work func()) time.Duration {
		runtime.GC()
		before := cpuTime(b)
		work()
		return cpuTime(b) - before
	}
	for _, kind := range []string{"batches", "plain"} {
		b.Run(kind, func(b *testing.B) {
			handler := ipnihttp.NewHandler(c)
			if kind == "plain" {
				handler = withoutExtensions(handler)
			}
			var floor, sync time.Duration
			var requests atomic.Int64
			for b.Loop() {
				node := openNodeOn(b, store.Config{Dir: b.TempDir(), MemoryBytes: 256 << 20}, nil, c)
				node.overHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					requests.Add(1)
					handler.ServeHTTP(w, r)
				}))
				floor += measure(func() { fetchAndVerify(node, c, ads) })
				requests.Store(0)
				sync += measure(func() {
					node.notify(c, c.head)
					for !node.isIdle() {
						time.Sleep(20 * time.Millisecond)
					}
				})
				node.wantFound(testMultihashes(b, fmt.Sprint(removed), multihashes), fmt.Sprint(removed))
				node.close()
			}
			b.ReportMetric(float64(sync.Microseconds())/float64(len(ads)*b.N), "cpu-µs/ad")
			b.ReportMetric(float64(floor.Microseconds())/float64(len(ads)*b.N), "floor-µs/ad")
			b.ReportMetric(sync.Seconds()/floor.Seconds(), "×floor")
			b.ReportMetric(float64(requests.Load())/float64(len(ads)), "requests/ad")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// withoutExtensions returns a handler that serves only what the IPNI specification requires: no lists, and no batches.
func withoutExtensions(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/signpost/") {
			http.NotFound(w, r)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// fetchAndVerify fetches, decodes and verifies the ads with the node's client. It uses batch requests if the publisher serves them.
func fetchAndVerify(n *testNode, c *testChain, ads []cid.Cid) {
	n.t.Helper()
	ctx := n.t.Context()
	publisher, err := n.i.cfg.Dial(peer.AddrInfo{ID: c.id()})
	succeed(n.t, err)
	for batch := range slices.Chunk(ads, ipnihttp.MaxBlocks) {
		blocks := publisher.(batchPublisher).Blocks(ctx, batch, ipnihttp.HintAdvertisement, n.i.memory)
		for k, link := range batch {
			var block ipnihttp.Block
			if k < len(blocks) && blocks[k] != nil {
				block.Bytes = blocks[k]
			} else {
				block, err = publisher.Fetch(ctx, link, ipnihttp.HintAdvertisement, n.i.memory)
				succeed(n.t, err)
			}
			ad, err := schema.DecodeAdvertisement(link, block.Bytes)
			succeed(n.t, err)
			_, err = ad.Verify()
			succeed(n.t, err)
			block.Release()
		}
	}
}

package sim

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/indexer"
)

// Two replicas are restarted in turn, each with a plain SIGTERM and start. The second one returns at a new address. One publisher
// keeps advertising throughout, so the indexers are rarely at the same advertisement. Every lookup must be complete, at frontends with
// filters in memory or on disk, without filters, and without an assigner.
func TestRestartOfEachReplicaFailsNoLookup(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=4 stopped unobserved", func(w *world) {
		file := w.writePoolFile("i1", "i2")
		w.machine("a1").usePoolFile(file)
		const restartFor = 15 * time.Second // shorter than the default, to save CPU time
		for _, name := range []string{"i1", "i2"} {
			w.machine(name).configureIndexer = func(c *indexer.Config) { c.AwayFor = restartFor }
		}
		for _, name := range []string{"f1", "f3"} {
			w.machine(name).configureFrontend = func(c *frontend.Config) { c.CacheFor = 0 }
		}
		w.machine("f4").configureFrontend = func(c *frontend.Config) {
			c.PoolFile = file
			c.Assigners = nil
			c.IndexSecret = nil
			c.CacheFor = 0
		}
		w.do("heal; wait 10s; publish p1 3; publish p2 3; publish p3 3; publish p4 3; publish p5 1")
		indexers, frontends, known, busy := w.running(indexerKind), w.running(frontendKind), w.allRecords(), w.publisher("p5")
		for _, ix := range indexers {
			for _, p := range w.publishers {
				ix.awaitIndexed(5*time.Second, p)
			}
		}
		w.must(w.frontendsFind(known...))

		defer w.inBackground(250*time.Millisecond, func(int) error {
			busy.add(2)
			busy.announce()
			return nil
		})()
		defer w.inBackground(20*time.Millisecond, func(n int) error {
			f := frontends[n/2%len(frontends)]
			if n%2 == 0 {
				return f.answers(digest(fmt.Sprint("absent ", n)), http.StatusNotFound, nil)
			}
			r := known[n%len(known)]
			return f.findsMultihash(r, r.multihashes[n%len(r.multihashes)])
		})()
		w.do("wait 1s")
		for n, ix := range indexers {
			signaled := time.Now()
			ix.stop()
			took := time.Since(signaled)
			// The second indexer also waits for the first, which has only just returned, to get the newest advertisements.
			limit := []time.Duration{9 * time.Second, 15 * time.Second}[n]
			w.must(expect(took <= limit, "%s has exited after %v, want at most %v", ix, took, limit))
			w.do("wait 2s")
			if n == 1 {
				ix.renumber()
			}
			ix.start()
			w.writePoolFile("i1", "i2")
			w.within(restartFor, ix.name+" is healthy", func() error {
				resp, err := w.get(ix.url(findPort) + "/health")
				return expect(resp.status == http.StatusOK, "got %d %s, %v", resp.status, resp.body, err)
			})
		}
		w.do("wait 2s")
	})
}

package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// awaitSpare waits until a frontend reports n spare indexers. An indexer is spare if lookups would stay complete without it.
func (m *machine) awaitSpare(n int) {
	m.w.t.Helper()
	m.w.within(15*time.Second, "the frontend knows the replicas", func() error {
		return m.shows(metricsPort, "/metrics", fmt.Sprintf("signpost_fanout_spare_backends %d\n", n))
	})
}

func TestReplicaFailureIsInvisibleDuringIngest(t *testing.T) {
	for _, fault := range []string{"crash", "hang"} {
		t.Run(fault, func(t *testing.T) {
			run(t, "indexers=2 replicas=2", func(w *world) {
				w.do("publish p1 2; publish p2 1; wait 5s")
				f, known := w.machine("f2"), w.allRecords()
				f.awaitSpare(2)
				ingest := func() error {
					w.do("publish p2 1")
					return nil
				}
				ingestAndLookUp := func() error { return errors.Join(ingest(), w.frontendsFind(known...)) }
				w.throughout(6*time.Second, ingestAndLookUp)
				w.do(fault + " i1")
				w.throughout(invisibleAfter, ingest)

				p := w.publisher("p3")
				w.do("publish p3 1")
				w.within(30*time.Second, "new content is reported", func() error {
					w.must(ingestAndLookUp())
					return f.reportsIndexed(p.head())
				})
				w.must(w.frontendsFind(p.live()...))
				w.within(noticeWithin, "health warns, and is not critical", func() error {
					w.must(ingestAndLookUp())
					got := f.page(metricsPort, "/signpost/v1/health")
					return expect(strings.Contains(got, "backend-down") && !strings.Contains(got, "no-quorum"), "got %s", got)
				})
			})
		})
	}
}

// One replica has an advertisement that the other can never fetch. The pool reports the advertisement as indexed only after the
// frontends know that the replicas differ. If the replica that has it crashes immediately after that report, lookups must therefore
// return 503, not 404.
func TestReplicaThatIsAheadIsMissed(t *testing.T) {
	for name, reports := range map[string]func(m *machine, port int, p *publisher) bool{
		"status": func(m *machine, _ int, p *publisher) bool { return m.reportsIndexed(p.head()) == nil },
		"provider": func(m *machine, port int, p *publisher) bool {
			var info find.ProviderInfo
			err := json.Unmarshal([]byte(m.page(port, "/providers/"+p.id.String())), &info)
			m.w.must(expect(info.Replica == nil, "%s reports the progress of one replica", m))
			return err == nil && info.LastAdvertisement == p.head()
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, "indexers=2 replicas=2", func(w *world) {
				ahead, p := w.machine("i1"), w.publisher("p1")
				w.do("publish p1 1; wait 10s; crash i2; publish p1 1")
				ahead.awaitIndexed(10*time.Second, p)
				w.do("die p1; cut i2 i1; start i2")
				deadline := time.Now().Add(holdings.RelayedAfter + 5*time.Second)
				for !reports(w.machine("f1"), findPort, p) && !reports(w.machine("f2"), findPort, p) &&
					!reports(w.machine("a1"), ingestPort, p) {
					w.must(expect(time.Now().Before(deadline), "the pool does not report the advertisement"))
					time.Sleep(50 * time.Millisecond)
				}
				w.do("crash i1")
				for _, f := range w.running(frontendKind) {
					w.must(f.answers(w.records[1].multihashes[1], http.StatusServiceUnavailable, ahead)) // a multihash that is not cached
				}
				w.do("start i1")
				w.awaitContent(5 * time.Second)
			})
		})
	}
}

func TestReplicaReplacesAFrozenIndexer(t *testing.T) {
	run(t, "indexers=2 replicas=2", func(w *world) {
		f := w.machine("f2")
		w.do("publish p1 3; wait 5s")
		f.awaitSpare(2)
		w.must(w.machine("i1").admin().Freeze(w.ctx))
		f.awaitSpare(1) // i2 is now the only indexer that ingests
		w.do("crash i1")
		w.awaitContent(invisibleAfter)
		w.do("start i1; crash i2")
		w.within(invisibleAfter, "a miss is inconclusive", func() error {
			return f.answers(neverPublished, http.StatusServiceUnavailable, w.machine("i2"))
		})
	})
}

func TestReplicaThatIsTheOnlyOneIsMissed(t *testing.T) {
	for _, fault := range []string{"stop", "crash"} {
		t.Run(fault, func(t *testing.T) {
			run(t, "indexers=2 replicas=1", func(w *world) {
				p := w.publisher("p1")
				w.do("publish p1 1; wait 10s")
				owner, _ := w.ownerAndOther(p)
				w.do(fault + " " + owner.name)
				w.throughout(20*time.Second, func() error {
					return w.machine("f2").answers(neverPublished, http.StatusServiceUnavailable, owner)
				})
				if fault == "stop" {
					_, rest, _ := strings.Cut(w.log.String(), "unless other indexers have all of its content")
					line, _, _ := strings.Cut(rest, "\n")
					w.must(expect(strings.Contains(line, p.id.String()), "the indexer's warning %q does not name the publisher", line))
				}
				owner.start()
				w.awaitContent(5 * time.Second)
			})
		})
	}
}

// A publisher abandons a branch of its chain while the only indexer with that branch is down. The other indexer then syncs the new branch,
// which has the same height. It must not count as a replica of the abandoned branch.
func TestReplicaOfAnotherBranchDoesNotCount(t *testing.T) {
	t.Run("restarted", func(t *testing.T) {
		run(t, "indexers=2 replicas=2 frontends=3", func(w *world) {
			w.do("publish p1 1; wait 10s; crash i2; publish p1 1")
			w.machine("f2").awaitIndexed(30*time.Second, w.publisher("p1"))
			w.do("stop i1; fork p1 1; start i2")
			w.throughout(30*time.Second, func() error { return w.isInconclusive(w.records[1]) })
		})
	})
	t.Run("lost", func(t *testing.T) {
		run(t, "indexers=2 replicas=1 frontends=3 stopped", func(w *world) {
			w.machine("a1").configureAssigner = func(c *assigner.Config) { c.Grace = 10 * time.Second }
			w.do("heal; wait 10s; publish p1 1; wait 10s")
			lost, other := w.ownerAndOther(w.publisher("p1"))
			w.do("crash " + lost.name + "; fork p1 1")
			other.awaitIndexed(time.Minute, w.publisher("p1"))
			w.do("wait 10s")
			w.logResult(w.machine("a1").operator().Remove(w.ctx, lost.id.String(), false, assigner.Wish{}))
			w.throughout(10*time.Second, func() error { return w.isInconclusive(w.records[0]) })
		})
	})
}

// isInconclusive checks that every frontend responds with 503 for the record. It uses a multihash that the background clients never
// look up, so that the response cannot come from a frontend's cache.
func (w *world) isInconclusive(r *record) error {
	for _, f := range w.running(frontendKind) {
		resp, err := w.get(f.url(findPort) + "/multihash/" + r.multihashes[1].B58String())
		if resp.status != http.StatusServiceUnavailable {
			return fmt.Errorf("%s at %s: got %d, %v; want 503", r.name, f, resp.status, err)
		}
	}
	return nil
}

func TestShortenedChainsDoNotMakeADeadIndexerIndispensable(t *testing.T) {
	run(t, "indexers=3 replicas=2 frontends=1", func(w *world) {
		f1 := w.machine("f1")
		isConclusive := func() error { return w.lookUpAll(f1).err }
		w.do("publish p1 6; publish p2 6; publish p3 6; wait 30s; crash i2; wait 20s")
		w.do("fork p1 4; fork p2 6; fork p3 2; wait 10s")
		w.throughout(20*time.Second, isConclusive)

		// After a restart, the frontend knows about the dead indexer only from the assigner. Lookups must still be conclusive.
		w.do("crash f1; start f1; wait 15s")
		w.throughout(20*time.Second, isConclusive)
	})
}

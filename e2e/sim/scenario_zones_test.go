package sim

import (
	"testing"
	"time"
)

// requestsOfASurvey looks up all records at a frontend, and returns the number of requests that this caused at each indexer.
func (w *world) requestsOfASurvey(f *machine, indexers ...string) []int {
	requests := make([]int, len(indexers))
	count := func(name string) int {
		return f.metric(metricsPort, `signpost_fanout_backend_seconds_count{backend="`+w.machine(name).url(findPort)+`"}`)
	}
	for i, name := range indexers {
		requests[i] = -count(name)
	}
	w.must(f.finds(w.allRecords()...))
	for i, name := range indexers {
		requests[i] += count(name)
	}
	return requests
}

func TestFrontendQueriesOnlyItsZone(t *testing.T) {
	run(t, "indexers=4 replicas=2 zones=2 frontends=2 unobserved", func(w *world) {
		f2 := w.machine("f2") // f2 is in the zone z2, as are the indexers i2 and i4
		w.do("publish p1 5; publish p2 5; publish p3 5; publish p4 5; wait 30s")
		got := w.requestsOfASurvey(f2, "i1", "i2", "i3", "i4")
		w.must(expect(got[0] == 0 && got[2] == 0 && got[1] > 0 && got[3] > 0, "got the requests %v, want them only at i2 and i4", got))

		// No lookup may fail, although the frontend has not noticed the failures yet.
		w.do("hang i2; crash i4")
		w.awaitContent(0)
		w.do("heal; wait 30s; crash z1")
		w.throughout(20*time.Second, func() error { return w.lookUpAll(f2).err })
	})
}

// TestDeletingAReplicaCausesNoMiss deletes a surplus replica. Lookups must still find the content, even while the frontend has an
// outdated coverage report that lists the deleted replica.
func TestDeletingAReplicaCausesNoMiss(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=2", func(w *world) {
		w.do("publish p1 4; wait 30s; at a1 replication p1 1; wait 5s; at a1 clean")
		w.throughout(30*time.Second, func() error { return w.machine("f2").finds(w.allRecords()...) })
		holders := len(w.machine("i1").roles()) + len(w.machine("i2").roles())
		w.must(expect(holders == 1, "%d indexers have the publisher, want 1", holders))
	})
}

// TestRollbackOfOneReplicaCausesNoMiss rolls one replica back to a disk that lacks a new publisher, before the other replica has
// listed that publisher in its coverage report. Lookups must still find the publisher's content.
func TestRollbackOfOneReplicaCausesNoMiss(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=2", func(w *world) {
		w.do("publish p1 1; wait 30s; snapshot i1; publish p2 4")
		w.machine("f2").awaitIndexed(5*time.Second, w.publisher("p2"))
		w.do("die p2; rollback i1")
		w.throughout(20*time.Second, func() error { return w.machine("f2").finds(w.allRecords()...) })
	})
}

func TestTwoReplicasShareLookupsUnlessTheirPoliciesDiffer(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=2 unobserved", func(w *world) {
		f2 := w.machine("f2")
		w.do("publish p1 40; wait 30s")
		shared := w.requestsOfASurvey(f2, "i1", "i2")
		total := shared[0] + shared[1]
		w.must(expect(min(shared[0], shared[1]) > total/4, "got the requests %v, want about half at each", shared))

		_, stranger := w.identity("stranger")
		w.must(w.machine("i1").admin().Block(w.ctx, stranger))
		w.do("wait 5s")
		got := w.requestsOfASurvey(f2, "i1", "i2")
		w.must(expect(got[0] == total && got[1] == total, "got the requests %v, want %v at each", got, total))
	})
}

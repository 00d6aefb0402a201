package sim

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
)

// deadPublisher is a script after which a publisher's content, including one removal, exists only on the indexers.
const deadPublisher = "publish p1 30; withdraw p1 3; wait 10s; die p1"

// damagePostings flips bits of an indexer's postings. It flips several, because some bits of a table are never read.
func (w *world) damagePostings(m *machine) {
	for range 3 {
		w.do("flip " + m.name + " postings")
	}
}

// awaitRestored waits until an indexer has completed the given number of repairs. It then checks that the indexer finds every multihash of
// the live records, and no multihash of the removed records.
func (w *world) awaitRestored(m *machine, repairs int, limit time.Duration) {
	w.t.Helper()
	w.within(limit, "the lost postings are restored", func() error {
		if got := strings.Count(w.log.String(), `msg="restored lost postings`); got < repairs {
			return fmt.Errorf("got %d repairs, want %d", got, repairs)
		}
		if detail := w.damageOf(m); detail != "" {
			return fmt.Errorf("health reports %s", detail)
		}
		return nil
	})
	for _, r := range w.allRecords() {
		for _, mh := range r.multihashes {
			results := 0
			for _, err := range m.proc.indexer.Finder().Find(context.Background(), mh) {
				w.must(err)
				results++
			}
			if (results == 1) != (r.removal == nil) {
				w.t.Fatalf("%s has %d results for %s; removed: %v", m, results, r.name, r.removal != nil)
			}
		}
	}
	w.locked(func() { m.damaged = false })
}

func TestDamageThatACheckFindsIsRepaired(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		i1 := w.machine("i1")
		w.do(deadPublisher)
		w.damagePostings(i1)
		i1.runJob(admin.JobCheck)
		w.awaitRestored(i1, 1, 30*time.Second)
		w.do("wait 10s; crash i2; wait 10s")
		w.must(w.lookUpAll(w.machine("f1")).err)
	})
}

func TestDamageOfAFrozenIndexerIsScrubbed(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		i1 := w.machine("i1")
		i1.configureIndexer = func(cfg *indexer.Config) { cfg.ScrubInterval = 2 * time.Minute }
		w.do(deadPublisher + "; at a1 freeze i1; wait 5s; stop i1; start i1; wait 5s")
		w.damagePostings(i1)
		w.awaitRestored(i1, 1, 3*time.Minute)
	})
}

// An operator marks the damaged store of i1 as complete while i1 cannot reach the other replica, i2. The pool must not rely on i1 in
// place of i2 until i1 has fetched the lost postings, even after i1 restarts.
func TestDamageIsRepairedAfterMarkWhole(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		i1 := w.machine("i1")
		w.do(deadPublisher + "; cut i1 i2")
		w.damagePostings(i1)
		w.do("repair i1; stop i1; start i1; wait 20s; crash i2; wait 20s")
		if w.lookUpAll(w.machine("f1")).err == nil {
			t.Error("lookups are complete without the only sound replica")
		}
		w.do("heal")
		w.awaitRestored(i1, 1, 2*time.Minute)
	})
}

// The undamaged replica, i2, has missed a removal and newer content, so the repair of i1 must wait until i2 has caught up.
func TestDamageIsNotRepairedFromAStaleReplica(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		i1 := w.machine("i1")
		w.do("publish p1 30; wait 10s; cut i2 publishers; cut i2 i1; withdraw p1 3; publish p1 5; wait 10s; die p1")
		w.damagePostings(i1)
		i1.runJob(admin.JobCheck)
		w.do("wait 1m")
		if detail := w.damageOf(i1); !strings.Contains(detail, "no other replica has all content of 1 publisher") {
			t.Errorf("health reports %q, want the publisher that cannot be restored", detail)
		}
		w.do("heal")
		w.awaitRestored(i1, 1, 2*time.Minute)
	})
}

// The undamaged replica, i2, has missed only a removal, and the publisher is dead. The repair of i1 waits for i2, so i2 must get the
// removal from the damaged store.
func TestDamageIsRepairedAfterTheSourceHasAppliedARemoval(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		i1 := w.machine("i1")
		w.do("publish p1 30; wait 10s; cut i2 publishers; cut i2 i1; withdraw p1 3; wait 10s; die p1")
		w.damagePostings(i1)
		i1.runJob(admin.JobCheck)
		w.do("wait 10s; heal")
		w.awaitRestored(i1, 1, 3*time.Minute)
		w.do("settle")
	})
}

func TestDamageThatRecursNeedsANewDisk(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		i1 := w.machine("i1")
		w.do(deadPublisher)
		w.within(30*time.Minute, "the repairs stop", func() error {
			w.do("flip i1 postings")
			i1.runJob(admin.JobCheck)
			w.do("wait 20s")
			if detail := w.damageOf(i1); !strings.Contains(detail, "replace it") {
				return fmt.Errorf("health reports %q", detail)
			}
			return nil
		})
		if got := strings.Count(w.log.String(), `msg="restored lost postings`); got != 3 {
			t.Errorf("got %d repairs, want 3", got)
		}
	})
}

// damageRows flips bits of an indexer's rows. It flips several, because some bits of a table are never read.
const damageRows = "flip i1 rows; flip i1 rows; flip i1 rows; flip i1 rows"

func TestDamageOfRowsReplacesTheStore(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		i1 := w.machine("i1")
		i1.configureIndexer = func(cfg *indexer.Config) { cfg.ScrubInterval = time.Minute }
		w.do(deadPublisher + "; stop i1; start i1; wait 5s")
		w.do(damageRows)
		w.within(3*time.Minute, "the store is replaced", func() error {
			return expect(strings.Contains(w.log.String(), "moved damaged files aside"), "health reports %q", w.damageOf(i1))
		})
		w.do("wait 1m; crash i2; wait 10s")
		w.must(w.lookUpAll(w.machine("f1")).err)
	})
}

func TestDamageOfTheOnlyCopyIsReportedAndKept(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		i1 := w.machine("i1")
		i1.configureIndexer = func(cfg *indexer.Config) { cfg.ScrubInterval = time.Minute }
		w.do("publish p1 1; wait 10s; cut i2 publishers; cut i2 i1; stop i1; start i1; wait 5s; " + deadPublisher)
		w.do(damageRows + "; wait 5m")
		if detail := w.damageOf(i1); !strings.HasPrefix(detail, "the store is damaged, and must be replaced") {
			t.Errorf("health reports %q, want the damage", detail)
		}
		if strings.Contains(w.log.String(), "moved damaged files aside") {
			t.Error("the store was replaced, although no other indexer has its content")
		}
	})
}

// An operator marks the damaged store of i1 as complete while the only sound replica is cut off. Frontends must learn that i1 is
// incomplete before its lookups stop failing. Otherwise they would answer "not found" until their next poll.
func TestDamageIsAnnouncedBeforeMarkWhole(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=2", func(w *world) {
		w.do(deadPublisher + "; cut i2 all; wait 1s")
		w.do("flip i1 pages; flip i1 pages; flip i1 pages; repair i1")
		for _, f := range w.running(frontendKind) {
			if w.lookUpAll(f).err == nil {
				t.Errorf("%s: lookups are complete without the only sound replica", f)
			}
		}
	})
}

// An operator re-indexes a damaged store, and lets the assigner mark it as complete. As soon as the task is done, the indexer's misses
// must be conclusive. The indexer cannot reach the other replica, so the automatic repair does not help.
func TestDamageIsOverWhenAReindexIsDone(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		i1, operator := w.machine("i1"), w.machine("a1").operator()
		w.do("publish p1 30; wait 10s; cut i1 i2")
		w.damagePostings(i1)
		i1.runJob(admin.JobCheck)
		i1.runJob(admin.JobRepair)
		w.do("wait 10s")
		w.ok(operator.Reindex(w.ctx, assigner.ReindexSettings{BackWithin: time.Minute, MarkWhole: true}, nil, assigner.Wish{}))
		w.within(time.Minute, "the re-index is done", func() error {
			page, err := operator.Tasks(w.ctx)
			w.must(err)
			return expect(page.Tasks[0].State == assigner.TaskDone, "got %+v", page.Tasks[0])
		})
		w.must(i1.answers(digest("never published"), http.StatusNotFound, nil))
		w.must(i1.finds(w.allRecords()...))
	})
}

package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// These tests check what users gain if one indexer reads a chain, and the others copy.

// reader returns the indexer that reads the publisher's chain.
func (p *publisher) reader() *machine {
	p.w.t.Helper()
	readers := slices.DeleteFunc(p.w.running(indexerKind), func(m *machine) bool {
		role, _ := m.roleOf(p)
		return role.Log == nil || role.Log.Duty != placement.Read
	})
	p.w.must(expect(len(readers) == 1, "%s has the readers %v, want one", p.name, readers))
	return readers[0]
}

// compactedStore compacts an indexer's store, and returns its status.
func (m *machine) compactedStore() admin.StoreStatus {
	m.w.t.Helper()
	m.finishJob(admin.JobCompact)
	status, err := m.admin().Store(m.w.ctx)
	m.w.must(err)
	return status
}

func TestPoolFetchesAsMuchAsOneMachine(t *testing.T) {
	t.Parallel()
	fetchedBy := func(pool string) (bytes int) {
		s, err := parseShape(strings.Fields(pool))
		if err != nil {
			t.Fatal(err)
		}
		w := simulate(t, s, func(w *world) {
			w.do("publish p1 20 100; publish p2 20 100; publish p3 3 2000; publish p4 100 1; wait 20s")
			w.do(strings.Repeat("publish p1 1 100; publish p4 1 1; wait 1s; ", 20) + "wait 1m")
			w.awaitContent(time.Second)
			for _, m := range w.machines {
				for _, p := range w.publishers {
					bytes += w.net.Traffic(m.addr, p.addr)
				}
			}
		})
		wantNoViolations(t, pool, w.violations)
		return bytes
	}
	one, three := fetchedBy("serve=1 replicas=1 unobserved"), fetchedBy("serve=3 replicas=2 unobserved")
	ratio := float64(three) / float64(one)
	t.Logf("one machine has fetched %d bytes, and three machines %.3f times as many", one, ratio)
	if ratio > 1.05 {
		t.Errorf("got the ratio %.3f, want at most 1.05", ratio)
	}
}

func TestFailedReaderIsReplacedWithinTenSeconds(t *testing.T) {
	for _, fault := range []string{"crash %s", "hang %s", "cut %s publishers"} {
		t.Run(strings.Fields(fault)[0], func(t *testing.T) {
			run(t, "indexers=3 replicas=2 frontends=1 unobserved", func(w *world) {
				p := w.publisher("p1")
				w.do("publish p1 3; wait 20s")
				w.do(fmt.Sprintf(fault, p.reader().name) + "; publish p1 1")
				start := time.Now()
				w.within(10*time.Second, "the new content is found", func() error {
					return expect(w.lookUp(w.machine("f1"), w.records[len(w.records)-1]) == found, "it is not")
				})
				w.t.Logf("found after %v", time.Since(start))
			})
		})
	}
}

func TestFrozenIndexerStopsGrowing(t *testing.T) {
	const laterAds = 1000
	run(t, "indexers=2 replicas=1 frontends=1 unobserved", func(w *world) {
		w.do("publish p1 10; wait 10s")
		frozen := w.publisher("p1").reader()
		w.do("at a1 freeze " + frozen.name + "; wait 30s; publish p1 10 1; wait 30s")
		before := frozen.compactedStore().Bytes.Rows
		w.do(fmt.Sprintf("publish p1 %d 1; wait 2m", laterAds))
		after := frozen.compactedStore().Bytes.Rows
		w.must(expect(after < before+laterAds, "its rows have grown from %d to %d bytes with %d advertisements", before, after, laterAds))
		w.must(w.machine("f1").findsInBatches(w.records...))
	})
}

func TestReplacementScansEachSourceOnce(t *testing.T) {
	run(t, "indexers=3 replicas=2 frontends=1 unobserved", func(w *world) {
		for n := range 12 {
			w.do(fmt.Sprintf("publish p%d 3 300", n+1))
		}
		w.do("wait 30s")
		for _, p := range w.publishers {
			p.stop()
		}
		lost := w.machine("i1").compactedStore()
		w.do("wipe i1; settle")

		scans := strings.Count(w.log.String(), "copied segments from another indexer")
		got := w.machine("i1").compactedStore()
		w.t.Logf("%d scans have copied %d entries to replace %d", scans, got.Postings, lost.Postings)
		w.must(expect(scans > 0 && scans <= 2, "got %d scans, want at most one of each of the two other indexers", scans))
		w.must(expect(got.Postings <= lost.Postings*11/10, "got %d entries, want at most 1.1 times %d", got.Postings, lost.Postings))
	})
}

// A new owner gets a long log in several updates. Until the last one, it has an unfinished walk that ends at a removed advertisement.
func TestNewOwnerOfALongLogFetchesNothing(t *testing.T) {
	run(t, "indexers=2 replicas=1 frontends=1 sizes=16384 bandwidth=16 unobserved", func(w *world) {
		p := w.publisher("p1")
		w.do("mute p1; publish p1 1 1; turnover p1 1200; unmute p1; publish p1 1; wait 3m")
		w.awaitContent(time.Minute)
		from, to := w.machine("i1"), w.machine("i2")
		if p.reader() == to {
			from, to = to, from
		}
		start := time.Now()
		w.do(fmt.Sprintf("at a1 move p1 %s %s; wait 2m", from.name, to.name))
		w.must(expect(p.reader() == to, "the publisher has not moved to %s", to.name))
		w.locked(func() {
			for _, m := range []*machine{from, to} {
				if at := p.fetched[m.addr][p.chain[len(p.chain)-2].cid]; at.After(start) {
					w.t.Errorf("%s has read the chain again, %v after the move", m.name, at.Sub(start))
				}
			}
		})
	})
}

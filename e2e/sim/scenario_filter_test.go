package sim

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/indexer"
)

// withoutAssigner configures standalone indexers, and frontends that list them. It applies configure to each frontend.
func (w *world) withoutAssigner(configure func(*frontend.Config)) {
	for _, m := range w.machines {
		m.configureIndexer = standalone
		m.configureFrontend = func(c *frontend.Config) {
			for _, ix := range w.machines[:w.shape.indexers] {
				c.Members = append(c.Members, ix.poolMember())
			}
			configure(c)
		}
	}
}

// metric returns the sum of the machine's Prometheus series whose names and labels start with prefix.
func (m *machine) metric(port int, prefix string) (sum int) {
	for line := range strings.Lines(m.page(port, "/metrics")) {
		if strings.HasPrefix(line, prefix) {
			fields := strings.Fields(line)
			value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
			m.w.must(err)
			sum += int(value)
		}
	}
	return sum
}

// lookupsAt returns the number of lookups that the named indexers have answered, excluding batch lookups.
func (w *world) lookupsAt(indexers ...string) (n int) {
	for _, name := range indexers {
		for _, endpoint := range []string{`"multihash"`, `"line"`} {
			n += w.machine(name).metric(adminPort, "signpost_find_request_seconds_count{endpoint="+endpoint)
		}
	}
	return n
}

// awaitFilters waits until every frontend has the filters of n indexers.
func (w *world) awaitFilters(n int) {
	w.t.Helper()
	w.within(10*time.Second, "the filters are loaded", func() (err error) {
		for _, f := range w.running(frontendKind) {
			got := f.metric(metricsPort, "signpost_filter_backends ")
			err = errors.Join(err, expect(got == n, "%s has %d, want %d", f, got, n))
		}
		return err
	})
}

// mustFilterMisses spreads n lookups of absent keys over the frontends, and checks that at most limit of them reach i1 and i2.
func (w *world) mustFilterMisses(n, limit int) {
	w.t.Helper()
	before, frontends := w.lookupsAt("i1", "i2"), w.running(frontendKind)
	for i := range n {
		w.must(frontends[i%len(frontends)].answers(digest(fmt.Sprint("absent ", i)), http.StatusNotFound, nil))
	}
	got := w.lookupsAt("i1", "i2") - before
	w.must(expect(got <= limit, "%d misses caused %d lookups at the indexers, want at most %d", n, got, limit))
}

// A frontend must find content as soon as an indexer reports it as indexed. Frontends use filters, in memory or on disk, to skip indexers
// that do not have a multihash. The test freezes one indexer and restarts another. A third indexer runs with NoFilter, so frontends must
// query it for every multihash.
func TestFiltersNeverHideIndexedContent(t *testing.T) {
	run(t, "indexers=3 assigners=0 frontends=3 stopped unobserved", func(w *world) {
		w.withoutAssigner(func(c *frontend.Config) {
			if c.FilterDir != "" {
				c.FilterMemory = 1 << 20
			}
		})
		w.machine("i3").configureIndexer = func(c *indexer.Config) {
			standalone(c)
			c.NoFilter = true
		}
		w.do("start i1; start i2; start i3; start f1; start f3")
		w.awaitFilters(2)
		publish := func(n int) {
			w.t.Helper()
			w.must(w.frontendsFind(w.publisher(fmt.Sprint("p", n)).publishAt(w.machine(fmt.Sprint("i", n)), 30)))
		}
		for round := range 12 {
			publish(1 + round%3)
		}
		w.must(w.machine("i1").admin().Freeze(w.ctx))
		w.do("crash i2; start i2")
		w.awaitFilters(2)
		for range 4 {
			publish(2)
		}
		w.do("crash f3; start f3")
		w.awaitFilters(2)
		w.must(w.frontendsFind(w.records...))
		w.mustFilterMisses(400, 16)

		w.do("crash i1")
		w.within(5*time.Second, "the filter's lease expires", func() error {
			return w.machine("f1").answers(neverPublished, http.StatusServiceUnavailable, w.machine("i1"))
		})
	})
}

func TestFiltersAreShardedAmongFrontends(t *testing.T) {
	run(t, "indexers=2 assigners=0 frontends=3 stopped unobserved", func(w *world) {
		w.withoutAssigner(func(c *frontend.Config) {
			c.IndexSecret = indexSecret
			c.FilterDir = ""
			c.CacheFor = 0
			for _, name := range []string{"f1", "f2", "f3"} {
				c.Frontends = append(c.Frontends, w.machine(name).url(findPort))
			}
		})
		w.do("start i1; start i2")
		w.publisher("p1").publishAt(w.machine("i1"), 200)
		w.publisher("p2").publishAt(w.machine("i2"), 200)
		w.do("heal")
		w.within(15*time.Second, "each frontend has its share of the 400 fingerprints", func() error {
			total, largest := 0, 0
			for _, f := range w.running(frontendKind) {
				n := f.metric(metricsPort, "signpost_filter_keys ")
				total += n
				largest = max(largest, n)
			}
			// The total is approximate, because some fingerprints collide.
			return expect(largest <= 200 && total >= 390 && total <= 410, "they have %d, and one has %d", total, largest)
		})
		w.awaitFilters(2)
		w.must(w.frontendsFind(w.records...))
		w.mustFilterMisses(300, 30)
		w.do("crash f3")
		w.must(w.frontendsFind(w.records...))
		w.must(w.frontendsFind(w.publisher("p1").publishAt(w.machine("i1"), 100)))
	})
}

func TestCachedAnswersExpire(t *testing.T) {
	run(t, "indexers=1 assigners=0 frontends=2 stopped unobserved", func(w *world) {
		const cacheFor = 5 * time.Second
		w.withoutAssigner(func(c *frontend.Config) { c.CacheFor = cacheFor })
		w.do("start i1; start f2; wait 5s")
		ix, f, p := w.machine("i1"), w.machine("f2"), w.publisher("p1")
		r, before := p.publishAt(ix, 1), w.lookupsAt("i1")
		for range 50 {
			w.must(f.finds(r))
		}
		got := w.lookupsAt("i1") - before
		w.must(expect(got >= 1 && got <= 2, "50 lookups reached the indexer %d times, want once or twice", got))
		p.withdraw(r)
		w.must(p.announceTo(ix))
		ix.awaitIndexed(3*time.Second, p)
		w.within(cacheFor, "the removal is visible", func() error { return f.finds(r) })
	})
}

package fanout

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker/trackertest"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// zonedPool is a Finder over replicated backends, which are named a, b, c and so on.
type zonedPool struct {
	*Finder
	backends []*dial
	reports  []Holdings
}

// newZonedPool builds a pool with one backend for each description. A description consists of space-separated words: the backend's zone
// ("-" for none), followed by the publishers that it owns. The argument zone is the Finder's own zone.
func newZonedPool(zone string, replicas int, descriptions ...string) *zonedPool {
	p := new(zonedPool)
	var names []string
	for i, description := range descriptions {
		name := string(rune('a' + i))
		words := strings.Fields(description)
		h := replica(name, time.Now(), strings.Join(append(words[1:], ""), ":x5 "))
		h.Coverage.Zone, h.Coverage.Replicas, h.Coverage.Rules = strings.Trim(words[0], "-"), replicas, "rules"
		names, p.reports = append(names, name), append(p.reports, h)
	}
	backends, ds := dials(names...)
	p.Finder, p.backends = New(Config{Backends: backends, Zone: zone}), ds
	p.pollAfter(0)
	p.pollAfter(holdings.ReportedAfter)
	return p
}

// pollAfter sleeps for d, and then gives the Finder a fresh report from every backend, as a poll would.
func (p *zonedPool) pollAfter(d time.Duration) {
	time.Sleep(d)
	for i := range p.reports {
		p.reports[i].AsOf = time.Now()
	}
	p.SetHoldings(p.reports)
}

func numberedKey(n int) multihash.Multihash {
	key, _ := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1) // the hash function is always available
	return key
}

// lookUp looks up a key that no backend has. It returns the names of the backends that were queried, and the duration.
func (p *zonedPool) lookUp(t *testing.T, key multihash.Multihash) (queried string, took time.Duration) {
	t.Helper()
	start := time.Now()
	for _, err := range p.Find(t.Context(), key) {
		t.Errorf("got %v, want a complete answer", err)
	}
	took = time.Since(start)
	synctest.Wait()
	for i, d := range p.backends {
		if d.asked.Swap(0) > 0 {
			queried += string(rune('a' + i))
		}
	}
	return queried, took
}

// queriedSets returns the distinct sets of backends that 200 lookups query, and checks that they are about equally frequent.
func (p *zonedPool) queriedSets(t *testing.T) string {
	t.Helper()
	const lookups = 200
	counts := make(map[string]int)
	var sets []string
	for n := range lookups {
		queried, _ := p.lookUp(t, numberedKey(n))
		counts[queried]++
		sets = append(sets, queried)
	}
	for queried, n := range counts {
		if n < lookups/len(counts)*2/3 {
			t.Errorf("only %d of %d lookups queried %s", n, lookups, queried)
		}
	}
	slices.Sort(sets)
	return strings.Join(slices.Compact(sets), " ")
}

func TestLookupsQueryOnlySufficientReplicas(t *testing.T) {
	twoZones := []string{"x p", "x q", "y p", "y q"}
	for _, c := range []struct {
		name, zone string
		replicas   int
		pool       []string
		change     func(a *Holdings)
		want       string
	}{
		{name: "two replicas", replicas: 2, pool: []string{"- p", "- p"}, want: "a b"},
		{name: "three indexers", replicas: 2, pool: []string{"- p q", "- q r", "- r p"}, want: "ab ac bc"},
		{name: "three replicas", replicas: 3, pool: []string{"- p", "- p", "- p"}, want: "a b c"},
		{name: "one replica", replicas: 0, pool: []string{"- p", "- p"}, want: "ab"},
		{name: "a publisher with one replica", replicas: 2, pool: []string{"- p q", "- p"}, want: "a"},
		{name: "without zones, new content can be on any two", replicas: 2, pool: []string{"- p", "- q", "- p", "- q"}, want: "abc abd acd bcd"},
		{name: "a frontend outside the zones", replicas: 2, pool: twoZones, want: "ab cd"},
		{name: "a frontend in a zone", zone: "y", replicas: 2, pool: twoZones, want: "cd"},
		{name: "three zones and replicas", zone: "y", replicas: 3, pool: []string{"x p", "y p", "z p"}, want: "b"},
		{name: "three zones and two replicas", zone: "y", replicas: 2, pool: []string{"x p q", "y q r", "z r p"}, want: "ab bc"},
		{name: "both replicas in one zone", zone: "y", replicas: 2, pool: []string{"x p r", "x q r", "y p", "y q"}, want: "acd bcd"},
		{name: "a single zone", zone: "x", replicas: 2, pool: []string{"x p", "x p"}, want: "a b"},
		{name: "another denylist", replicas: 2, pool: twoZones, change: func(a *Holdings) { a.Coverage.Rules = "other" }, want: "abcd"},
		{name: "no reported rules", replicas: 2, pool: twoZones, change: func(a *Holdings) { a.Coverage.Rules = "" }, want: "abcd"},
		{name: "damage", replicas: 2, pool: twoZones, change: func(a *Holdings) { a.Coverage.Damaged = true }, want: "abcd"},
		{name: "a release", replicas: 2, pool: twoZones, change: func(a *Holdings) { a.Coverage.Releasing = true }, want: "abcd"},
		{name: "one replica hides a publisher", replicas: 2, pool: twoZones, want: "abcd",
			change: func(a *Holdings) { a.Coverage.Publishers[0].Hidden = true }},
		{name: "a replica that lags", zone: "x", replicas: 2, pool: twoZones, want: "abc",
			change: func(a *Holdings) { a.Coverage.Publishers[0] = trackertest.Publisher("p:x4/5") }},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newZonedPool(c.zone, c.replicas, c.pool...)
				if c.change != nil {
					c.change(&p.reports[0])
					p.SetHoldings(p.reports)
				}
				if got := p.queriedSets(t); got != c.want {
					t.Errorf("lookups queried %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestLookupQueriesTheOtherZoneIfItsOwnFailsOrIsSlow(t *testing.T) {
	for step, want := range map[string]time.Duration{"fail": time.Millisecond, "hang": minHedgeDelay + time.Millisecond} {
		t.Run(step, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newZonedPool("x", 2, "x p", "x q", "y p", "y q")
				p.backends[0].set(step)
				if queried, took := p.lookUp(t, mh); queried != "abcd" || took != want {
					t.Errorf("the first lookup queried %s and took %v, want abcd and %v", queried, took, want)
				}
				if queried, took := p.lookUp(t, mh); queried != "cd" || took != time.Millisecond {
					t.Errorf("the second lookup queried %s and took %v, want cd and 1ms", queried, took)
				}
				p.backends[0].set("wait 1ms")
				time.Sleep(avoidFor)
				if queried, _ := p.lookUp(t, mh); queried != "ab" {
					t.Errorf("after the recovery, the lookup queried %s, want ab", queried)
				}
			})
		})
	}
}

func TestLookupIsPartialIfBothReplicasFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newZonedPool("x", 2, "x p", "x q", "y p", "y q")
		p.backends[0].set("fail")
		p.backends[2].set("hang")
		if _, missing := oneFind(t, p.Finder); strings.Join(missing, "") != "ac" {
			t.Errorf("got the missing backends %v, want a and c", missing)
		}
	})
}

func TestLookupQueriesAllReplicasWhenReportsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newZonedPool("", 2, "- p", "- p")
		time.Sleep(ConfirmedFor + time.Second)
		if got := p.queriedSets(t); got != "ab" {
			t.Errorf("lookups queried %q, want ab", got)
		}
	})
}

func TestBatchQueriesTheOtherZoneOnlyAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newZonedPool("x", 2, "x p", "y p")
		for _, c := range []struct {
			step      string
			wantOther bool
		}{{"wait 1ms", false}, {"fail", true}} {
			p.backends[0].set(c.step)
			b, err := p.FindBatch(t.Context(), []multihash.Multihash{numberedKey(1), numberedKey(2)})
			if other := p.backends[1].asked.Load() > 0; err != nil || len(b.Unknown) > 0 || other != c.wantOther {
				t.Errorf("%s: got %+v, %v, and queried the other zone: %v", c.step, b, err, other)
			}
		}
	})
}

// localTeller is the Teller of a frontend that has an indexer in its process.
type localTeller struct {
	Teller
	reader *direct.Reader
}

func (t localTeller) LocalReader() *direct.Reader { return t.reader }

func TestLookupReadsTheLocalBackendDirectly(t *testing.T) {
	two, three := []string{"- p", "- p"}, []string{"- p q", "- q r", "- r p"}
	for _, c := range []struct {
		name     string
		replicas int
		pool     []string
		read     string // what a direct read of backend a does
		want     string // the backends that are queried through their find API
	}{
		{"two machines", 2, two, "wait 1ms", ""},
		{"three machines", 2, three, "wait 1ms", "b c"},
		{"three replicas", 3, []string{"- p", "- p", "- p"}, "wait 1ms", ""},
		{"it lacks a publisher", 2, []string{"- p", "- p q"}, "wait 1ms", "b"},
		{"the read fails", 2, two, "fail", "a"},
		{"the read panics", 2, two, "panic", "a"},
		{"the disk hangs", 2, two, "hang", "b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newZonedPool("", c.replicas, c.pool...)
				reader := direct.NewReader(&actor{steps: []string{c.read}}, func() string { return "a" })
				reader.StartWorkers(t.Context())
				synctest.Wait()
				var backends []Backend
				for i, d := range p.backends {
					backends = append(backends, Backend{p.reports[i].Backend, d, localTeller{reader: reader}})
				}
				p.SetBackends(backends)
				if _, took := p.lookUp(t, mh); took > 100*time.Millisecond {
					t.Errorf("the first lookup took %v, want at most 100ms", took)
				}
				if got := p.queriedSets(t); got != c.want {
					t.Errorf("lookups queried %q, want %q", got, c.want)
				}
			})
		})
	}
}

// The first lookup of a popular multihash scans its records, which can take seconds while a new machine copies the index.
func TestLookupWaitsForALargeAnswerOfTheOnlyReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newZonedPool("", 2, "- p q", "- p")
		reader := direct.NewReader(&actor{steps: slices.Repeat([]string{"P/a/x"}, 2000)}, func() string { return "a" })
		reader.StartWorkers(t.Context())
		synctest.Wait()
		var backends []Backend
		for i, d := range p.backends {
			backends = append(backends, Backend{p.reports[i].Backend, d, localTeller{reader: reader}})
		}
		p.SetBackends(backends)
		p.lookUp(t, mh)

		p.backends[0].set("wait 3s")
		if took, missing := oneFind(t, p.Finder); took != 3*time.Second || len(missing) > 0 {
			t.Errorf("with a slow scan: took %v and missed %v; want 3s and none", took, missing)
		}
		p.backends[0].set("hang")
		if took, missing := oneFind(t, p.Finder); took != DefaultTimeout || !slices.Contains(missing, "a") {
			t.Errorf("with a hung scan: took %v and missed %v; want %v and a", took, missing, DefaultTimeout)
		}
	})
}

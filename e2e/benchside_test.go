package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/schema"
)

// What the side-by-side table is taken of.
const (
	sideRounds = 5
	// Each of sideIndexers has sideAds ads of one chunk: 3.3 million multihashes.
	sideIndexers = 4
	sideAds      = 200
	// sideConns ask each target for sideSlice, sideSlices times.
	sideConns  = 32
	sideSlice  = 400 * time.Millisecond
	sideSlices = 15
)

// Columns of the table.
const (
	sideThis      = "this"
	sideOther     = "SIGNPOST_BENCH_OTHER"
	sideReference = "storetheindex"
	sideStatic    = "bare net/http handler"
)

// TestBenchSideBySide compares this signpost with the one that SIGNPOST_BENCH_OTHER names, with storetheindex and
// with a server that does nothing. They are measured in turns, so a slow minute of the machine is slow for all.
// Only with SIGNPOST_BENCH=1.
func TestBenchSideBySide(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Log("not asked for: SIGNPOST_BENCH=1 is not set")
		return
	}
	var table sideTable
	t.Run("ingest", func(t *testing.T) { sideIngest(t, &table) })
	t.Run("small-ads", func(t *testing.T) { sideSmallAds(t, &table) })
	t.Run("lookups", func(t *testing.T) { sideLookups(t, &table) })
	t.Logf("\n%s", &table)
}

// inTurns calls run so many times for each signpost, which is the binary under test meanwhile.
func inTurns(t *testing.T, rounds int, run func(t *testing.T, program string)) {
	for range rounds {
		eachSignpost(func(program string) { t.Run(program, func(t *testing.T) { run(t, program) }) })
	}
}

func eachSignpost(run func(program string)) {
	run(sideThis)
	if other := os.Getenv(sideOther); other != "" {
		defer func(this string) { signpost = this }(signpost)
		signpost = other
		run(sideOther)
	}
}

func sideIngest(t *testing.T, table *sideTable) {
	cases := benchNamed(t, "a-cbor,a-json,a-25ms")
	var chains [][]*benchChain
	for _, bc := range cases {
		chains = append(chains, bc.chains(t))
	}
	runtime.GC()
	inTurns(t, sideRounds, func(t *testing.T, program string) {
		rates := make(map[string]float64)
		for n, bc := range cases {
			t.Run(bc.name, func(t *testing.T) {
				f := bc.ingest(t, chains[n])
				rates[bc.name] = f.mhsRate()
				table.add("ingest "+bc.name+": multihashes/s", program, f.mhsRate())
				table.add("ingest "+bc.name+": us of CPU a multihash", program, f.cpuPerMh())
			})
		}
		table.add("ingest 25 ms away, of near", program, rates["a-25ms"]/rates["a-json"])
	})
}

func sideSmallAds(t *testing.T, table *sideTable) {
	bc := benchNamed(t, "d-0ms")[0]
	chains := bc.chains(t)
	inTurns(t, sideRounds, func(t *testing.T, program string) {
		f := bc.ingest(t, chains)
		table.add("ingest "+bc.name+": ads/s", program, f.adsRate())
		table.add("ingest "+bc.name+": us of CPU an ad", program, f.cpuPerAd())
	})
}

// sideTarget is a server that is asked.
type sideTarget struct {
	program string
	pool    bool // it is a frontend
	load    load
	pid     int
}

func sideLookups(t *testing.T, table *sideTable) {
	var chains []*benchChain
	var stocks []stock
	for n := range sideIndexers {
		c := benchCase{"side", 1, sideAds, 1, benchChunkSize, 0, schema.DagCBOR}.chain(t, n)
		s := stock{provider: c.id}
		for ad := range sideAds {
			s.mhs = append(s.mhs, multihashes(fmt.Sprintf("bench %d %d", n, ad), benchChunkSize/4)...)
		}
		chains, stocks = append(chains, c), append(stocks, s)
	}
	var targets []sideTarget
	eachSignpost(func(program string) { targets = append(targets, startSidePool(t, program, chains, stocks)...) })
	targets = append(targets, startSideStatic(t, targets[0].load))
	if program, err := reference(); err != nil {
		t.Logf("without storetheindex: %v", err)
	} else {
		targets = append(targets, startSideReference(t, program, chains[0], stocks[0], table))
	}
	runtime.GC()
	sideAsk(t, targets, table)
}

// sideAsk asks the targets in turns. A frontend comes after the indexer that it is compared with.
func sideAsk(t *testing.T, targets []sideTarget, table *sideTable) {
	for slice := range sideSlices + 1 {
		for hits, kind := range []string{"misses", "hits"} {
			direct := make(map[string]float64)
			for _, target := range targets {
				l := target.load
				l.conns, l.hits, l.seed = sideConns, float64(hits), fmt.Sprint(slice)
				cpu := cpuOf(t, target.pid)
				f, err := l.run(sideSlice)
				if err != nil || f.undecided > 0 {
					t.Fatalf("%s: %d answers were 503 or partial; %v", target.program, f.undecided, err)
				}
				if slice == 0 { // caches fill
					continue
				}
				row, rate := kind+" at one indexer", float64(len(f.took))/f.elapsed.Seconds()
				if target.pool {
					row = kind + " at a frontend over four"
					table.add(row+", of one indexer", target.program, rate/direct[target.program])
				}
				direct[target.program] = rate
				table.add(row+": a second", target.program, rate)
				table.add(row+": us of its CPU each", target.program, perUnit(cpuOf(t, target.pid)-cpu, len(f.took)))
			}
		}
	}
}

// startSidePool starts an indexer for each chain, and a frontend. It returns the first indexer, then the frontend.
func startSidePool(t *testing.T, program string, chains []*benchChain, stocks []stock) []sideTarget {
	dir := workDir(t)
	secret := filepath.Join(dir, "secret")
	var all []*indexer
	for n, c := range chains {
		ix := startIndexer(t, dir, fmt.Sprint("indexer-", n), "--index-secret", secret, "--freeze-at", "-1")
		c.announce(ix.Ingest)
		untilDurable(t, ix, c.chain, c.oldest)
		commandOK(t, "store", "compact", "--admin", ix.Admin)
		all = append(all, ix)
	}
	fe := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--listen-metrics", anyPort, "--pool", writePool(t, dir, all...),
		"--index-secret", secret, "--filter-memory", "4GiB")
	eventually(t, "the frontend has the keys", func() error { return metricIs(fe.ready().Metrics, "signpost_filter_backends", len(all)) })
	untilIdle(t, fe)
	return []sideTarget{
		{program, false, load{addr: hostport(all[0].Find), stocks: stocks[:1]}, all[0].cmd.Process.Pid},
		{program, true, load{addr: hostport(fe.ready().HTTP), stocks: stocks}, fe.cmd.Process.Pid},
	}
}

// startSideStatic starts a server that gives the answers of an indexer.
func startSideStatic(t *testing.T, l load) sideTarget {
	ask := func(key []byte) staticAnswer {
		return asStatic(mustGet(t, "http://"+l.addr+"/cid/"+raw(key).String(), asJSON))
	}
	answers := staticAnswers{Hit: ask(l.stocks[0].mhs[0]), Miss: ask(multihashes("not held", 1)[0])}
	if answers.Hit.Status != http.StatusOK || answers.Miss.Status != http.StatusNotFound {
		t.Fatalf("the indexer answers %+v", answers)
	}
	addr, pid := startStatic(t, answers)
	return sideTarget{sideStatic, false, load{addr: addr, stocks: l.stocks, miss: staticMiss}, pid}
}

// startSideReference starts storetheindex with one chain. Its ingest is measured once, as that takes long.
func startSideReference(t *testing.T, program string, c *benchChain, s stock, table *sideTable) sideTarget {
	find, ingest, p := startReference(t, program, filepath.Join(workDir(t), sideReference))
	began, cpu := time.Now(), cpuTime(t, p)
	c.announce(ingest)
	left := c.some
	within(t, 10*time.Minute, "storetheindex has the content", func() error {
		for ; len(left) > 0; left = left[1:] {
			if got, err := findJSON(find, raw(left[0])); err != nil || len(got) != 1 {
				return fmt.Errorf("%s: %q, %v", raw(left[0]), got, err)
			}
		}
		return nil
	})
	const mhs = sideAds * benchChunkSize
	table.add("ingest a-cbor: multihashes/s", sideReference, mhs/time.Since(began).Seconds())
	table.add("ingest a-cbor: us of CPU a multihash", sideReference, perUnit(cpuTime(t, p)-cpu, mhs))
	untilIdle(t, p)
	return sideTarget{sideReference, false, load{addr: hostport(find), stocks: []stock{s}}, p.cmd.Process.Pid}
}

// sideTable collects figures by what was measured and of which program.
type sideTable struct {
	rows, programs []string
	figures        map[[2]string][]float64
}

func (s *sideTable) add(row, program string, figure float64) {
	if s.figures == nil {
		s.figures = make(map[[2]string][]float64)
	}
	if !slices.Contains(s.rows, row) {
		s.rows = append(s.rows, row)
	}
	if !slices.Contains(s.programs, program) {
		s.programs = append(s.programs, program)
	}
	s.figures[[2]string{row, program}] = append(s.figures[[2]string{row, program}], figure)
}

// String is the table in Markdown: medians, and the quartiles in brackets.
func (s *sideTable) String() string {
	short := func(v float64) string {
		if v >= 100 {
			return fmt.Sprintf("%.0f", v)
		}
		return fmt.Sprintf("%.3g", v)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "| median (quartiles) | %s |\n|---|%s\n", strings.Join(s.programs, " | "), strings.Repeat("---|", len(s.programs)))
	for _, row := range s.rows {
		fmt.Fprintf(&b, "| %s |", row)
		for _, program := range s.programs {
			switch v := slices.Sorted(slices.Values(s.figures[[2]string{row, program}])); len(v) {
			case 0:
				b.WriteString(" – |")
			case 1:
				fmt.Fprintf(&b, " %s |", short(v[0]))
			default:
				fmt.Fprintf(&b, " %s (%s to %s) |", short(v[len(v)/2]), short(v[len(v)/4]), short(v[len(v)-1-len(v)/4]))
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

package bench

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// Parameters of the benchmarks that measure several servers in turns.
const (
	sideRounds = 5
	// sideAds is the size of a small index, in chunks of BenchChunkSize multihashes. That makes 3.3 million multihashes.
	sideAds = 200
	// Each server is measured in sideSlices time slices. Each slice lasts for the duration sideSlice, and uses sideConns connections.
	sideConns  = 32
	sideSlice  = 400 * time.Millisecond
	sideSlices = 15
)

// Names of the programs that are compared, which are also the column headings of a sideTable.
const (
	sideThis      = "this"
	sideOther     = "SIGNPOST_BENCH_OTHER"
	sideReference = "storetheindex"
	sideStatic    = "bare net/http handler"
)

// inTurns calls the function run once per round for each binary: the one under test and, if set, SIGNPOST_BENCH_OTHER. During each call,
// the package variable signpost holds the path of that binary.
func inTurns(t *testing.T, rounds int, run func(t *testing.T, program string)) {
	for range rounds {
		eachSignpost(func(program string) { t.Run(program, func(t *testing.T) { run(t, program) }) })
	}
}

func eachSignpost(run func(program string)) {
	run(sideThis)
	if other := os.Getenv(sideOther); other != "" {
		defer func(this string) { harness.Binary = this }(harness.Binary)
		harness.Binary = other
		run(sideOther)
	}
}

// sideTarget is a server to which lookups are sent.
type sideTarget struct {
	program string
	load    load
	pid     int
}

// sideAsk measures lookups at the targets in alternating time slices, and adds the results to the table.
func sideAsk(t *testing.T, targets []sideTarget, table *sideTable) {
	for slice := range sideSlices + 1 {
		for hits, kind := range []string{"misses", "hits"} {
			for _, target := range targets {
				l := target.load
				l.conns, l.hits, l.seed = sideConns, float64(hits), fmt.Sprint(slice)
				cpu := harness.CPUOf(t, target.pid)
				f, err := l.run(sideSlice)
				if err != nil || f.undecided > 0 {
					t.Fatalf("%s: %d answers were 503 or partial; %v", target.program, f.undecided, err)
				}
				if slice == 0 { // the first slice only warms up the caches
					continue
				}
				row, rate := kind+" at one indexer", float64(len(f.took))/f.elapsed.Seconds()
				table.add(row+": a second", target.program, rate)
				table.add(row+": us of its CPU each", target.program, perUnit(harness.CPUOf(t, target.pid)-cpu, len(f.took)))
			}
		}
	}
}

// startSideStatic starts a static server that replays an indexer's responses.
func startSideStatic(t *testing.T, l load) sideTarget {
	ask := func(key []byte) staticAnswer {
		return asStatic(harness.MustGet(t, "http://"+l.addr+"/cid/"+harness.Raw(key).String(), harness.AsJSON))
	}
	answers := staticAnswers{Hit: ask(l.stocks[0].mhs[0]), Miss: ask(harness.Multihashes("not held", 1)[0])}
	if answers.Hit.Status != http.StatusOK || answers.Miss.Status != http.StatusNotFound {
		t.Fatalf("the indexer answers %+v", answers)
	}
	addr, pid := startStatic(t, answers)
	return sideTarget{sideStatic, load{addr: addr, stocks: l.stocks, miss: staticMiss}, pid}
}

// sideTable compares programs side by side. It collects samples, with one row for each measurement and one column for each program.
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

// String formats the table as Markdown. Each cell has the median, and the quartiles in brackets.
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

package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestReportShowsMediansAndTheirRatios(t *testing.T) {
	var live table
	for _, run := range [][]float64{{1000, 1900, 4000, 500}, {2000, 1800, 3000, 800}, {3000, 2500, 9000, 2000}} {
		for n, system := range []string{"serve", "other-serve", "reference", "floor"} {
			live.column(system).set(steadyCPUPerAd, run[n])
		}
		live.column("serve").set(checkedAnswers, 1001)
		live.column("serve").set(wrongAnswers, 0)
	}
	r := report{cpu: "a model", runs: 3, tables: map[string]*table{"live": &live}}
	for _, want := range []string{
		"| CPU time per advertisement | 2,000 µs (2.0×) | 1,900 µs (2.1×) | 4,000 µs | 800 µs |\n",
		"| the same, relative to the floor | 2.5 | 2.4 | 5.0 | 1.0 |\n",
		"| the same, relative to the other binary | 1.05 | | | |\n",
		"| answers checked | 3,003 | | | |\n| wrong or failed answers | 0 | | | |\n",
		"| live advertisements | CPU time per advertisement | 2,000 µs (2.0×) | 4,000 µs |\n\nCPU: a model. Medians of 3 runs.\n",
	} {
		if got := r.String(); !strings.Contains(got, want) {
			t.Errorf("got the report\n%s\nwant it to contain %q", got, want)
		}
	}
}

func TestSummaryIncludesTheMemoryAndDiskOfAPool(t *testing.T) {
	var mix table
	for system, figure := range map[string]float64{"serve": 100, "serve3": 800, "reference": 200} {
		mix.column(system).set(peakMemory, figure)
		mix.column(system).set(diskPerEntry, figure)
	}
	r := report{tables: map[string]*table{"mix": &mix}}
	_, summary, _ := strings.Cut(r.String(), "## summary")
	for _, want := range []string{
		"| peak memory | 100 MiB (2.0×) | 800 MiB (0.25×) | 200 MiB |",
		"| total disk per entry | 100 bytes (2.0×) | 800 bytes (0.25×) | 200 bytes |",
	} {
		if !strings.Contains(summary, want) {
			t.Errorf("got the summary\n%s\nwant it to contain %q", summary, want)
		}
	}
}

func TestPrintedRatiosAreQuotientsOfPrintedFigures(t *testing.T) {
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		r := report{runs: 3, tables: make(map[string]*table)}
		for _, l := range layouts {
			results := new(table)
			for _, system := range slices.Repeat(allSystems, r.runs) {
				for _, row := range l.rows {
					results.column(system).set(row, math.Pow(10, 6*rnd.Float64()-2))
				}
			}
			r.tables[l.workload] = results
		}
		checkTables(t, fmt.Sprint("seed ", seed), r.String())
	}
}

func TestPublishedTablesHaveCorrectRatiosAndNameTheCPU(t *testing.T) {
	for _, page := range []string{"README.md", "doc/reference/benchmarks.md"} {
		text, err := os.ReadFile("../../" + page)
		if err != nil {
			t.Fatal(err)
		}
		checkTables(t, page, string(text))
	}
}

var (
	tableAndCaption = regexp.MustCompile(`(?m)((?:^\|.*\n)+)\n?(.*)`)
	measuredCell    = regexp.MustCompile(`µs|MiB|\d m?s \||ratio \|`)
	cellWithRatio   = regexp.MustCompile(`^([\d,.]+) (\S+) \(([\d,.]+)×\)$`)
)

// checkTables checks the caption and the ratios of each table of measurements in a Markdown page.
func checkTables(t *testing.T, name, page string) {
	t.Helper()
	ratios := 0
	for _, match := range tableAndCaption.FindAllStringSubmatch(page, -1) {
		text, caption := match[1], match[2]
		if measuredCell.MatchString(text) && !strings.HasPrefix(caption, "CPU: ") {
			t.Errorf("%s: want a paragraph that starts with \"CPU: \" after the table\n%s", name, text)
		}
		ratios += checkRatios(t, name, splitTable(text))
	}
	if ratios < 10 {
		t.Errorf("%s: found %d ratios, want at least 10", name, ratios)
	}
}

func splitTable(text string) (rows [][]string) {
	for line := range strings.Lines(text) {
		var cells []string
		for cell := range strings.SplitSeq(line[1:], "|") {
			cells = append(cells, strings.Trim(cell, " *\n"))
		}
		rows = append(rows, cells)
	}
	return rows
}

// checkRatios checks a table's ratios to storetheindex and to the floor, and returns how many it has checked.
func checkRatios(t *testing.T, name string, rows [][]string) (checked int) {
	t.Helper()
	reference := slices.Index(rows[0], headings["reference"])
	floor := slices.Index(rows[0], headings["floor"])
	for n, cells := range rows {
		for column, cell := range cells {
			match := cellWithRatio.FindStringSubmatch(cell)
			switch {
			case match != nil && reference >= 0 && strings.HasSuffix(cells[reference], " "+match[2]):
				checkQuotient(t, name, match[3], cells[reference], match[1])
				checked++
			case strings.Contains(cell, "×)"):
				t.Errorf("%s: %q has a ratio, but storetheindex has no figure with the same unit", name, cell)
			case cells[0] == "the same, relative to the floor" && column > 0 && cell != "":
				checkQuotient(t, name, cell, rows[n-1][column], rows[n-1][floor])
				checked++
			}
		}
	}
	return checked
}

// checkQuotient checks that the last digit of a ratio is correctly rounded.
func checkQuotient(t *testing.T, name, ratio, dividend, divisor string) {
	t.Helper()
	_, fraction, _ := strings.Cut(ratio, ".")
	want := leadingNumber(t, dividend) / leadingNumber(t, divisor)
	if math.Abs(leadingNumber(t, ratio)-want) > 0.500001*math.Pow10(-len(fraction)) {
		t.Errorf("%s: the ratio of %s to %s is shown as %s, want %.*f", name, dividend, divisor, ratio, len(fraction), want)
	}
}

func leadingNumber(t *testing.T, cell string) float64 {
	t.Helper()
	digits, _, _ := strings.Cut(cell, " ")
	number, err := strconv.ParseFloat(strings.ReplaceAll(digits, ",", ""), 64)
	if err != nil {
		t.Fatal(err)
	}
	return number
}

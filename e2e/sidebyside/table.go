package main

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/mix"
)

// row is the label of one row in a table of results.
type row string

const (
	totalCPU            row = "CPU of backlog and live phase, s"
	totalCPUWithRest    row = "the same including the rest"
	steadyCPUPerAd      row = "CPU per advertisement, µs"
	backlogCPU          row = "backlog: CPU, s"
	backlogCPUPerEntry  row = "backlog: CPU per multihash, µs"
	backlogCPUPerAd     row = "backlog: CPU per advertisement, µs"
	backlogTime         row = "backlog: time, s"
	liveCPU             row = "live phase: CPU, s"
	findableP50         row = "announce to findable, p50, ms"
	findableP99         row = "announce to findable, p99, ms"
	lookupP50           row = "lookup latency, p50, ms"
	lookupP99           row = "lookup latency, p99, ms"
	lookupCPU           row = "lookups alone, at full speed: CPU per lookup, µs"
	restCPU             row = "rest: CPU, s"
	peakMemory          row = "peak memory, MiB"
	diskPerEntry        row = "disk per live multihash, bytes"
	indexPerEntry       row = "the same without logs and recent blocks"
	checkedAnswers      row = "answers checked"
	inconclusiveAnswers row = "answers marked as partial, or 503"
	wrongAnswers        row = "wrong or failed answers"
)

// rows lists the rows in the order of the report. checkedAnswers and the rows after it are counts, for which no ratio
// to the reference implementation is shown. They are sums over all runs.
var rows = []row{
	totalCPU, totalCPUWithRest, steadyCPUPerAd, backlogCPU, backlogCPUPerEntry, backlogCPUPerAd, backlogTime, liveCPU,
	findableP50, findableP99, lookupP50, lookupP99, lookupCPU, restCPU, peakMemory, diskPerEntry, indexPerEntry,
	checkedAnswers, inconclusiveAnswers, wrongAnswers,
}

// table holds the figures of one workload.
type table struct {
	title   string
	columns []*column
}

// column holds the figures of one system.
type column struct {
	name string

	mu      sync.Mutex        // a system's next run can start while the previous one rests
	figures map[row][]float64 // one for each run
}

func newTable(name string, w *mix.Workload) *table {
	title := fmt.Sprintf("%s: %d publishers, %d advertisements, %d multihashes (%d in the backlog, %d never removed)",
		name, len(w.Publishers), len(w.Ads), w.Entries(mix.Phase{To: len(w.Ads)}), w.Entries(w.Backlog), w.LiveEntries())
	if popular := w.PopularKeys(); len(popular) > 0 {
		title += fmt.Sprintf("; the popular ones have %d, %d and %d × %d records",
			len(w.Records(popular[0])), len(w.Records(popular[1])), len(popular)-2, len(w.Records(popular[2])))
	}
	return &table{title: title}
}

// column returns the column with the given name, which it adds if necessary.
func (t *table) column(name string) *column {
	for _, c := range t.columns {
		if c.name == name {
			return c
		}
	}
	c := &column{name: name, figures: make(map[row][]float64)}
	t.columns = append(t.columns, c)
	return c
}

// set records the figure of one run.
func (c *column) set(r row, figure float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.figures[r] = append(c.figures[r], figure)
}

// setPercentiles sets two rows to the median and the 99th percentile of samples, in milliseconds.
func (c *column) setPercentiles(p50, p99 row, samples []time.Duration) {
	if len(samples) == 0 {
		return
	}
	slices.Sort(samples)
	c.set(p50, samples[len(samples)/2].Seconds()*1e3)
	c.set(p99, samples[len(samples)*99/100].Seconds()*1e3)
}

// String returns the table in Markdown. A figure is the median of all runs. The ratio in parentheses is the reference
// implementation's figure divided by the cell's figure. Ratios are computed within each run, and their median is shown.
func (t *table) String() string {
	figures := make(map[string]map[row][]float64)
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n| |", t.title)
	for _, c := range t.columns {
		fmt.Fprintf(&b, " %s |", c.name)
		figures[c.name] = c.figures
	}
	fmt.Fprintf(&b, "\n|---|%s\n", strings.Repeat("---|", len(t.columns)))
	for _, r := range rows {
		t.writeRow(&b, r, func(c *column) string { return c.cell(r, figures["reference"][r]) })
		t.writeRow(&b, "the same, relative to the floor", func(c *column) string {
			if ratios := divide(c.figures[r], figures["floor"][r]); len(ratios) > 0 {
				return format(median(ratios))
			}
			return ""
		})
	}
	return b.String()
}

// writeRow writes a row, unless all of its cells are empty.
func (t *table) writeRow(b *strings.Builder, label row, cell func(*column) string) {
	var cells []string
	for _, c := range t.columns {
		cells = append(cells, cell(c))
	}
	if strings.Join(cells, "") != "" {
		fmt.Fprintf(b, "| %s | %s |\n", label, strings.Join(cells, " | "))
	}
}

func (c *column) cell(r row, reference []float64) string {
	figures := c.figures[r]
	ratios := divide(reference, figures)
	switch {
	case len(figures) == 0:
		return ""
	case slices.Index(rows, r) >= slices.Index(rows, checkedAnswers):
		return format(sum(figures))
	case c.name == "reference" || len(ratios) == 0:
		return format(median(figures))
	default:
		return fmt.Sprintf("%s (%.1f×)", format(median(figures)), median(ratios))
	}
}

// divide returns the ratio of two systems' figures for each run in which both are positive.
func divide(dividends, divisors []float64) (ratios []float64) {
	for run := range min(len(dividends), len(divisors)) {
		if dividends[run] > 0 && divisors[run] > 0 {
			ratios = append(ratios, dividends[run]/divisors[run])
		}
	}
	return ratios
}

func median(figures []float64) float64 {
	sorted := slices.Sorted(slices.Values(figures))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func sum(figures []float64) (total float64) {
	for _, figure := range figures {
		total += figure
	}
	return total
}

func format(figure float64) string {
	if figure >= 100 {
		return fmt.Sprintf("%.0f", figure)
	}
	return fmt.Sprintf("%.3g", figure)
}

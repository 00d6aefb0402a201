package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/mix"
)

// row is the label of one row in a table of results.
type row string

const (
	totalCPU            row = "CPU of backlog and live phase, s"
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
	indexPerEntry       row = "the same without write-ahead logs"
	checkedAnswers      row = "answers checked"
	inconclusiveAnswers row = "answers marked as partial, or 503"
	wrongAnswers        row = "wrong or failed answers"
)

// rows lists the rows in the order of the report. checkedAnswers and the rows after it are counts, for which no ratio
// to the reference implementation is shown.
var rows = []row{
	totalCPU, backlogCPU, backlogCPUPerEntry, backlogCPUPerAd, backlogTime, liveCPU, findableP50, findableP99,
	lookupP50, lookupP99, lookupCPU, restCPU, peakMemory, diskPerEntry, indexPerEntry, checkedAnswers, inconclusiveAnswers, wrongAnswers,
}

// table holds the figures of one workload.
type table struct {
	title   string
	columns []*column
}

// column holds the figures of one system.
type column struct {
	name    string
	figures map[row]float64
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

func (t *table) addColumn(name string) *column {
	c := &column{name: name, figures: make(map[row]float64)}
	t.columns = append(t.columns, c)
	return c
}

func (c *column) set(r row, figure float64) { c.figures[r] = figure }

// setPercentiles sets two rows to the median and the 99th percentile of samples, in milliseconds.
func (c *column) setPercentiles(p50, p99 row, samples []time.Duration) {
	if len(samples) == 0 {
		return
	}
	slices.Sort(samples)
	c.set(p50, samples[len(samples)/2].Seconds()*1e3)
	c.set(p99, samples[len(samples)*99/100].Seconds()*1e3)
}

// String returns the table in Markdown. The ratio in parentheses in a cell is the reference implementation's figure
// divided by the cell's figure.
func (t *table) String() string {
	var reference map[row]float64
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n| |", t.title)
	for _, c := range t.columns {
		fmt.Fprintf(&b, " %s |", c.name)
		if c.name == "reference" {
			reference = c.figures
		}
	}
	fmt.Fprintf(&b, "\n|---|%s\n", strings.Repeat("---|", len(t.columns)))
	for _, r := range rows {
		var cells []string
		for _, c := range t.columns {
			cells = append(cells, c.cell(r, reference[r]))
		}
		if strings.Join(cells, "") != "" {
			fmt.Fprintf(&b, "| %s | %s |\n", r, strings.Join(cells, " | "))
		}
	}
	return b.String()
}

func (c *column) cell(r row, reference float64) string {
	figure, ok := c.figures[r]
	isCount := slices.Index(rows, r) >= slices.Index(rows, checkedAnswers)
	switch {
	case !ok:
		return ""
	case c.name == "reference" || isCount || figure == 0 || reference == 0:
		return format(figure)
	default:
		return fmt.Sprintf("%s (%.1f×)", format(figure), reference/figure)
	}
}

func format(figure float64) string {
	if figure >= 100 {
		return fmt.Sprintf("%.0f", figure)
	}
	return fmt.Sprintf("%.3g", figure)
}

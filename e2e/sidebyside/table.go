package main

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/mix"
)

// table holds the figures of one workload.
type table struct {
	description string
	columns     []*column
}

// column holds the figures of one system.
type column struct {
	name string

	mu      sync.Mutex        // a system's next run can start while the previous one rests
	figures map[row][]float64 // one for each run
}

func newTable(w *mix.Workload) *table {
	description := fmt.Sprintf("%d publishers, %d advertisements, %d multihashes (%d in the backlog, %d never removed)",
		len(w.Publishers), len(w.Ads), w.Entries(mix.Phase{To: len(w.Ads)}), w.Entries(w.Backlog), w.LiveEntries())
	if popular := w.PopularKeys(); len(popular) > 0 {
		description += fmt.Sprintf("; the popular ones have %d, %d and %d × %d records",
			len(w.Records(popular[0])), len(w.Records(popular[1])), len(popular)-2, len(w.Records(popular[2])))
	}
	return &table{description: description}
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

// systems returns the names of the columns.
func (t *table) systems() (names []string) {
	for _, c := range t.columns {
		names = append(names, c.name)
	}
	return names
}

// figure returns a system's figure over all runs, rounded as it is printed, and whether it was measured.
func (t *table) figure(r row, system string) (float64, bool) {
	n := slices.Index(t.systems(), system)
	if n < 0 || len(t.columns[n].figures[r]) == 0 {
		return 0, false
	}
	runs := t.columns[n].figures[r]
	if r.kind == counted {
		return sum(runs), true
	}
	return round(median(runs), figureDigits), true
}

// ratio returns one system's figure divided by another's, or "" if they cannot be compared. It divides the rounded figures, so
// that a reader who checks the ratio gets the same result.
func (t *table) ratio(r row, system, relativeTo string, digits int) string {
	dividend, _ := t.figure(r, system)
	divisor, _ := t.figure(r, relativeTo)
	if r.kind != compared || dividend == 0 || divisor == 0 {
		return ""
	}
	return format(dividend/divisor, digits)
}

// cell returns a system's figure with its unit. For Signpost, it adds the reference implementation's figure divided by that one.
func (t *table) cell(r row, system string) string {
	figure, measured := t.figure(r, system)
	if !measured {
		return ""
	}
	if r.kind == counted {
		return format(figure, 1)
	}
	text := format(figure, figureDigits) + " " + r.unit
	ratio := t.ratio(r, "reference", system, ratioDigits)
	if ratio == "" || system == "reference" || system == "floor" {
		return text
	}
	return fmt.Sprintf("%s (%s×)", text, ratio)
}

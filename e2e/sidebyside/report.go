package main

import (
	"fmt"
	"slices"
	"strings"
)

// headings holds the column heading of each system.
var headings = map[string]string{
	"serve":      "`serve`, one machine",
	"serve3":     "`serve`, three machines",
	"indexer":    "one indexer",
	"pool":       "pool",
	"replicated": "replicated pool",
	"reference":  "storetheindex",
	"floor":      "floor",
}

// report holds the results of all workloads.
type report struct {
	cpu    string
	runs   int
	tables map[string]*table // by workload
}

// String returns the report in Markdown: one table for each workload, as in doc/reference/benchmarks.md, and then the summary
// for the README.
func (r *report) String() string {
	var b strings.Builder
	for _, l := range layouts {
		if t := r.tables[l.workload]; t != nil {
			fmt.Fprintf(&b, "## %s\n\n%s\n\n", l.title, t.description)
			r.writeTable(&b, workloadCells(t, l))
		}
	}
	if cells := r.summaryCells(); len(cells) > 1 {
		b.WriteString("## summary\n\n")
		r.writeTable(&b, cells)
	}
	return b.String()
}

// workloadCells returns the cells of a workload's own table.
func workloadCells(t *table, l layout) [][]string {
	systems := t.systems()
	cells := appendRow(nil, []string{""}, systems, heading)
	for _, r := range slices.Concat(l.rows, answerRows) {
		cells = appendRow(cells, []string{r.label}, systems, func(system string) string { return t.cell(r, system) })
		cells = appendRow(cells, []string{"the same, relative to the floor"}, systems, func(system string) string {
			return t.ratio(r, system, "floor", ratioDigits)
		})
		// Two binaries often differ by only a few percent, so their ratio needs more digits.
		cells = appendRow(cells, []string{"the same, relative to the other binary"}, systems, func(system string) string {
			return t.ratio(r, system, otherPrefix+system, figureDigits)
		})
	}
	return cells
}

// summaryCells returns the cells of the summary, which omits the floor and the other binary.
func (r *report) summaryCells() [][]string {
	measured := make(map[string]bool)
	for _, t := range r.tables {
		for _, system := range t.systems() {
			measured[system] = true
		}
	}
	systems := slices.DeleteFunc(slices.Clone(allSystems), func(system string) bool { return !measured[system] || system == "floor" })

	cells := appendRow(nil, []string{"workload", ""}, systems, heading)
	for _, l := range layouts {
		t := r.tables[l.workload]
		if t == nil {
			continue
		}
		title := l.title
		for _, row := range l.summary {
			cells = appendRow(cells, []string{title, row.label}, systems, func(system string) string { return t.cell(row, system) })
			title = ""
		}
	}
	return cells
}

func heading(system string) string {
	if kind, isOther := strings.CutPrefix(system, otherPrefix); isOther {
		return headings[kind] + ", other binary"
	}
	return headings[system]
}

// appendRow appends a row with the labels and one cell for each system, unless all of those cells are empty.
func appendRow(rows [][]string, labels, systems []string, cell func(system string) string) [][]string {
	var cells []string
	for _, system := range systems {
		cells = append(cells, cell(system))
	}
	if strings.Join(cells, "") == "" {
		return rows
	}
	return append(rows, slices.Concat(labels, cells))
}

// writeTable writes a table, whose first row is the header, and its caption.
func (r *report) writeTable(b *strings.Builder, rows [][]string) {
	for n, cells := range rows {
		line := "| " + strings.Join(cells, " | ") + " |\n"
		b.WriteString(strings.ReplaceAll(line, "  ", " "))
		if n == 0 {
			fmt.Fprintf(b, "|%s\n", strings.Repeat("---|", len(cells)))
		}
	}
	runs := "One run"
	if r.runs > 1 {
		runs = fmt.Sprintf("Medians of %d runs", r.runs)
	}
	fmt.Fprintf(b, "\nCPU: %s. %s.\n\n", r.cpu, runs)
}

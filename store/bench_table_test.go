package store

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// figure is one cell of the result table. Its name includes the unit.
type figure struct {
	Name  string
	Value float64
	Good  good
}

// good tells whether higher or lower values of a figure are better. It determines the direction of the ratio to the baseline.
type good int

const (
	noMatter good = iota
	more
	less
)

// figures holds the measurements of one case, in order.
type figures []figure

func (f *figures) add(g good, value float64, format string, args ...any) {
	*f = append(*f, figure{fmt.Sprintf(format, args...), value, g})
}

func (f figures) find(name string) (figure, bool) {
	i := slices.IndexFunc(f, func(g figure) bool { return g.Name == name })
	if i < 0 {
		return figure{}, false
	}
	return f[i], true
}

// column is a column of the result table.
type column struct {
	head []string
	figures
	ratio bool
}

// ratios returns, for each comparable figure, the factor by which f is better than base.
func ratios(f, base figures) (r figures) {
	for _, a := range f {
		b, ok := base.find(a.Name)
		switch {
		case !ok || a.Good == noMatter:
		case a.Good == more:
			r.add(noMatter, a.Value/b.Value, "%s", a.Name)
		case a.Good == less:
			r.add(noMatter, b.Value/a.Value, "%s", a.Name)
		}
	}
	return r
}

// rowNames returns the names of the figures of all columns. It preserves the order within each column.
func rowNames(cols []column) (names []string) {
	for _, c := range cols {
		at := 0
		for _, f := range c.figures {
			if i := slices.Index(names, f.Name); i >= 0 {
				at = i + 1
				continue
			}
			names = slices.Insert(names, at, f.Name)
			at++
		}
	}
	return names
}

// table renders columns side by side, aligned.
func table(cols []column) string {
	var cells [][]string
	for line := range slices.MaxFunc(cols, func(a, b column) int { return len(a.head) - len(b.head) }).head {
		row := []string{""}
		for _, c := range cols {
			text := ""
			if line < len(c.head) {
				text = c.head[line]
			}
			row = append(row, text)
		}
		cells = append(cells, row)
	}
	for _, name := range rowNames(cols) {
		row := []string{name}
		for _, c := range cols {
			text := "-"
			if f, ok := c.find(name); ok {
				text = number(f.Value)
				if c.ratio {
					text += "x"
				}
			}
			row = append(row, text)
		}
		cells = append(cells, row)
	}
	return aligned(cells)
}

// aligned formats cells as a table. The first column is left-aligned, and the others are right-aligned.
func aligned(cells [][]string) string {
	widths := make([]int, len(cells[0]))
	for _, row := range cells {
		for i, c := range row {
			widths[i] = max(widths[i], len(c))
		}
	}
	var b strings.Builder
	for _, row := range cells {
		fmt.Fprintf(&b, "%-*s", widths[0], row[0])
		for i, c := range row[1:] {
			fmt.Fprintf(&b, "  %*s", widths[i+1], c)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// number formats v with three significant digits and thousands separators. It keeps all digits before the decimal point.
func number(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "-"
	}
	digits := 0
	if a := math.Abs(v); a > 0 && a < 100 {
		digits = min(2-int(math.Floor(math.Log10(a))), 4)
	}
	text := strconv.FormatFloat(v, 'f', digits, 64)
	whole, part, _ := strings.Cut(text, ".")
	for i := len(whole) - 3; i > 0 && whole[i-1] != '-'; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if part != "" {
		whole += "." + part
	}
	return whole
}

// Package screen formats human-readable command output: tables, text wrapped to the width of the terminal, and
// progress lines.
package screen

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

const (
	// Width is the default width, in characters, of a terminal that does not report its size.
	Width = 80

	// WideOnly and Below are prefixes for column names. They say what happens to the column if the table is too wide
	// for the terminal. A WideOnly column is omitted. A Below column is taken out of the table, and each of its values
	// is printed on a separate line after the row.
	WideOnly = "-"
	Below    = "+"
)

// Layout controls how output is formatted. The zero value is for output that other programs read: it abbreviates and
// omits nothing, and prints each table row on one line.
type Layout struct {
	Width  int // terminal width; 0 disables abbreviation and omission
	Colors bool
	Names  map[string]string // names to show instead of peer IDs on a terminal
	Setup  advice.Setup      // completes suggested commands

	terminal *terminal // nil for other outputs
}

// For returns the Layout for output to w. If wide is true, nothing is abbreviated or omitted, even on a terminal.
func For(w io.Writer, wide bool) (s Layout) {
	if t, ok := w.(*terminal); ok {
		s.terminal = t
		s.Colors = os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
		if !wide {
			s.Width = t.width()
		}
	}
	return s
}

// IsTerminal reports whether w is a terminal writer returned by Open.
func IsTerminal(w io.Writer) bool {
	_, ok := w.(*terminal)
	return ok
}

// Lines formats free-form text. On a terminal, it replaces peer IDs with their names or abbreviations, except in commands.
func (s Layout) Lines(all string) string {
	if s.Width == 0 {
		return all
	}
	var b strings.Builder
	for _, part := range s.terminal.suggested().In(all).Parts() {
		if !part.IsCommand {
			part.Text = text.ReplaceIDs(part.Text, func(id string) string { return cmp.Or(s.Names[id], text.Short(id)) })
		}
		b.WriteString(part.Text)
	}
	return b.String()
}

// Suggest returns the words of a message with its commands completed. A terminal then neither abbreviates nor wraps those commands.
func (s Layout) Suggest(message advice.Text) string {
	words, commands := s.Setup.Complete(message).Unpack()
	s.terminal.keepIntact(commands)
	return words
}

// Cut sanitizes untrusted text. On a terminal, it also truncates the text to the given number of characters.
func (s Layout) Cut(all string, limit int) string {
	if s.Width == 0 {
		limit = 0
	}
	return api.PlainText(all, limit)
}

// Cause formats an error message for a table cell.
func (s Layout) Cause(err string) string { return s.Cut(text.Cause(err), 2*s.Width) }

const red, yellow, green = "31", "33", "32"

// colors maps state names to ANSI color codes.
var colors = map[string]string{
	"critical": red, "failed": red, "down": red, "lost": red, "crashing": red, "refusing-token": red,
	"unwritable": red, "standalone": red, "not findable": red,
	"warning": yellow, "frozen": yellow, "unknown": yellow, "inactive": yellow, "waiting": yellow,
	"not fetched": yellow, "never fetched": yellow, "stopped": yellow,
	"active": green, "indexed": green, "ok": green,
}

// Paint colors word if it is a state name and colors are enabled.
func (s Layout) Paint(word string) string {
	if color := colors[word]; s.Colors && color != "" {
		return "\x1b[" + color + "m" + word + "\x1b[0m"
	}
	return word
}

// Table formats rows as a table that ends with a newline. If columns is nil, the table has no header. Each column name
// may have the prefix WideOnly or Below.
//
// Unprintable characters, including line breaks, are removed from the cells. The elements of a cell of type []string are
// separated by spaces, or have a line each if the cell's column has been moved out of the table (see Below).
func (s Layout) Table(columns []string, rows [][]any) string {
	if columns != nil {
		names := make([]any, len(columns))
		for n, name := range columns {
			names[n] = strings.ToUpper(strings.TrimLeft(name, WideOnly+Below))
		}
		rows = append([][]any{names}, rows...)
	}
	marked := func(n int, marks string) bool { return n < len(columns) && strings.ContainsAny(columns[n][:1], marks) }
	cells, widths, apart := make([][]string, len(rows)), make(map[int]int), make(map[int]bool)
	for r, row := range rows {
		for n, cell := range row {
			value := s.cellText(cell)
			cells[r] = append(cells[r], value)
			widths[n] = max(widths[n], utf8.RuneCountInString(value))
			// On a terminal, omit an optional column if all its cells are empty.
			apart[n] = s.Width > 0 && marked(n, WideOnly+Below) && (r == 0 || apart[n] && value == "")
		}
	}
	for s.Width > 0 {
		all, widest := -gap, -1
		for n, width := range widths {
			if apart[n] {
				continue
			}
			all += width + gap
			if marked(n, WideOnly+Below) && (widest < 0 || width > widths[widest] || width == widths[widest] && n > widest) {
				widest = n
			}
		}
		if all <= s.Width || widest < 0 {
			break
		}
		apart[widest] = true
	}
	var out strings.Builder
	for r, row := range cells {
		line, below := "", ""
		for n, value := range row {
			if apart[n] {
				if value != "" && r > 0 && marked(n, Below) {
					below += "  " + strings.ReplaceAll(value, "\n", "\n  ") + "\n"
				}
				continue
			}
			line += s.Paint(strings.ReplaceAll(value, "\n", " ")) + strings.Repeat(" ", widths[n]-utf8.RuneCountInString(value)+gap)
		}
		out.WriteString(strings.TrimRight(line, " ") + "\n" + below)
	}
	return out.String()
}

// cellText formats a cell of a table. The result has several lines only if the cell is a []string.
func (s Layout) cellText(cell any) string {
	parts, isList := cell.([]string)
	if !isList {
		parts = []string{fmt.Sprint(cell)}
	}
	lines := make([]string, len(parts))
	for n, part := range parts {
		lines[n] = strings.TrimRight(plain(s.Lines(part)), " ")
	}
	return strings.Join(lines, "\n")
}

// gap is the number of spaces between columns.
const gap = 2

// Text builds human-readable output line by line. Its Line method removes unprintable characters, so the arguments may
// be untrusted.
type Text struct{ strings.Builder }

// Line appends a formatted line.
func (t *Text) Line(format string, args ...any) {
	t.WriteString(strings.TrimRight(plain(fmt.Sprintf(format, args...)), " ") + "\n")
}

// foldTo wraps line at spaces to fit width, and indents the continuation lines. It never splits a word or a command.
func foldTo(line advice.Text, indent, width int) string {
	all, last := "", ""
	for _, word := range words(line) {
		long := utf8.RuneCountInString(strings.TrimRight(word, " "))
		if at := utf8.RuneCountInString(last); at > indent && at+long > width && indent+long <= width {
			all, last = all+strings.TrimRight(last, " ")+"\n", strings.Repeat(" ", indent)
		}
		last += word
	}
	return all + strings.TrimRight(last, " ")
}

// words splits a line after each space. A suggested command counts as one word, because it could not be copied with a line break.
func words(line advice.Text) []string {
	all := []string{""}
	for _, part := range line.Parts() {
		pieces := []string{part.Text}
		if !part.IsCommand {
			pieces = strings.SplitAfter(part.Text, " ")
		}
		all[len(all)-1] += pieces[0]
		all = append(all, pieces[1:]...)
	}
	return all
}

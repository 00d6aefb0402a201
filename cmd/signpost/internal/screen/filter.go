package screen

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf16"

	"github.com/signpost-index/signpost/api"
)

// Commands print text from providers, publishers and servers, which must not be able to control the user's terminal. Every writer that
// Open returns therefore passes its text through api.PlainText, so that a command cannot forget it. That includes pipes and files,
// because their content often reaches a terminal later. Only Verbatim and JSON bypass the filter.
//
// The filter cannot tell who wrote a line break. Text.Line, Layout.Table and failure.Text remove those of outside text.

// filter writes to anything other than a terminal.
type filter struct{ out io.Writer }

func (f *filter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(f.out, plainLines(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// plain replaces the unprintable characters in line, including line breaks. It preserves the spaces at both ends.
func plain(line string) string {
	content := strings.TrimLeft(line, " ")
	indent := line[:len(line)-len(content)]
	return indent + api.PlainText(content, 0) + content[len(strings.TrimRight(content, " ")):]
}

// plainLines applies plain to each line.
func plainLines(all string) string {
	lines := strings.Split(all, "\n")
	for n, line := range lines {
		lines[n] = plain(line)
	}
	return strings.Join(lines, "\n")
}

// painted matches what may be a result of Layout.Paint, and captures the word.
var painted = regexp.MustCompile("\x1b\\[[0-9]+m([a-z -]+)\x1b\\[0m")

// plainWithColors is like plainLines, but keeps the results of Layout.Paint. Outside text can imitate them, but that only gives a
// state name its usual color.
func plainWithColors(all string) string {
	var b strings.Builder
	done := 0
	for _, at := range painted.FindAllStringSubmatchIndex(all, -1) {
		match, word := all[at[0]:at[1]], all[at[2]:at[3]]
		if match == (Layout{Colors: true}).Paint(word) {
			b.WriteString(plainLines(all[done:at[0]]) + match)
			done = at[1]
		}
	}
	return b.String() + plainLines(all[done:])
}

// JSON returns an encoder for w that preserves all values. Package json escapes only the C0 controls, so on a terminal the encoder
// also escapes the other unprintable characters.
func JSON(w io.Writer) *json.Encoder {
	if IsTerminal(w) {
		return json.NewEncoder(jsonEscaper{w})
	}
	return json.NewEncoder(Verbatim(w))
}

// jsonEscaper escapes the characters of a JSON text that the filter would replace. Each write must be a complete JSON text.
type jsonEscaper struct{ out io.Writer }

func (e jsonEscaper) Write(p []byte) (int, error) {
	var b strings.Builder
	for _, r := range string(p) {
		if r <= '~' || plain(string(r)) == string(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	if _, err := io.WriteString(e.out, b.String()); err != nil {
		return 0, err
	}
	return len(p), nil
}

package screen

import (
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// terminal writes to a terminal. It wraps long lines at spaces, and keeps the progress line below all other output.
// It is safe for concurrent use.
type terminal struct {
	file *os.File

	mu       sync.Mutex
	progress string
	commands advice.Commands // see Layout.Suggest
}

// keepIntact adds to the suggested commands. It does nothing if t is nil.
func (t *terminal) keepIntact(commands advice.Commands) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.commands = commands.And(t.commands)
}

// suggested returns the commands that were last passed to keepIntact. There are none if t is nil.
func (t *terminal) suggested() advice.Commands {
	if t == nil {
		return ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.commands
}

const (
	clearLine = "\r\x1b[K"
	// cutLine turns off the terminal's automatic wrapping, so that long lines are clipped. wrapLine turns it back on.
	cutLine, wrapLine = "\x1b[?7l", "\x1b[?7h"
)

// Open returns a writer for w that replaces unprintable characters. If w is a terminal, the writer also wraps long lines.
func Open(w io.Writer) io.Writer {
	if f, ok := w.(*os.File); ok {
		if _, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil {
			return &terminal{file: f}
		}
	}
	return &filter{w}
}

// Verbatim undoes Open: it returns the underlying writer, which changes nothing. It must not be used for text from outside.
func Verbatim(w io.Writer) io.Writer {
	switch w := w.(type) {
	case *terminal:
		return w.file
	case *filter:
		return w.out
	}
	return w
}

func (t *terminal) width() int {
	if size, err := unix.IoctlGetWinsize(int(t.file.Fd()), unix.TIOCGWINSZ); err == nil && size.Col > 0 {
		return int(size.Col)
	}
	return Width
}

func (t *terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := Fold(plainWithColors(string(p)), t.width(), t.commands)
	if t.progress != "" {
		out = clearLine + out + t.progress
	}
	if _, err := io.WriteString(t.file, out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// coloring matches the escape sequences that Layout.Paint adds.
var coloring = regexp.MustCompile("\x1b\\[[0-9]+m")

// Fold wraps newline-terminated lines at spaces to fit width. A line that is wrapped loses its colors. JSON, and
// lines with carriage returns or other escape sequences, are left unchanged. No command in intact is wrapped.
func Fold(all string, width int, intact advice.Commands) string {
	var b strings.Builder
	for line := range strings.Lines(all) {
		text, whole := strings.CutSuffix(line, "\n")
		text = coloring.ReplaceAllString(text, "")
		if whole && utf8.RuneCountInString(text) > width && !strings.ContainsAny(text, "\r\x1b") && !strings.ContainsAny(text[:1], "{[") {
			line = foldTo(intact.In(text), len(text)-len(strings.TrimLeft(text, " "))+4, width) + "\n"
		}
		b.WriteString(line)
	}
	return b.String()
}

// Help writes the output of --help. On a terminal, it reflows the text to the terminal's width.
func Help(w io.Writer, template string, data any) {
	var functions map[string]any
	if t, ok := w.(*terminal); ok {
		functions = map[string]any{"wrap": FillHelp(t.width())}
	}
	cli.HelpPrinterCustom(Verbatim(w), template, data, functions)
}

// lineEnd matches a line break within a paragraph. It does not match in examples, whose lines are indented.
var lineEnd = regexp.MustCompile(`(\S)\n(\S)`)

// FillHelp returns the "wrap" function for help templates. The function reflows each paragraph to the given width, and
// puts the description of a flag below the flag's name.
func FillHelp(width int) func(text string, indent int) string {
	return func(text string, indent int) string {
		text = strings.Replace(lineEnd.ReplaceAllString(text, "$1 $2"), "\t", "\n", 1)
		lines := strings.Split(text, "\n")
		for n, line := range lines {
			if !strings.HasPrefix(line, "  ") { // indented examples stay intact for copying
				lines[n] = foldTo(advice.Plain(line), 0, width-indent)
			}
		}
		return strings.ReplaceAll(strings.Join(lines, "\n"), "\n", "\n"+strings.Repeat(" ", indent))
	}
}

// Progress displays text on a line below all other output to w, replacing the previous progress text. An empty text
// removes the line. Progress does nothing and returns false if w is not a terminal.
func Progress(w io.Writer, text string) (shown bool) {
	t, shown := w.(*terminal)
	if !shown {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	text = api.PlainText(text, 0)
	if text != "" {
		text = cutLine + text + wrapLine
	}
	if text != t.progress {
		t.progress = text
		_, _ = io.WriteString(t.file, clearLine+text)
	}
	return true
}

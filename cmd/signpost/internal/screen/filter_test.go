package screen

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// onTerminal returns what a terminal receives when write uses its writer.
func onTerminal(t *testing.T, write func(io.Writer)) string {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "terminal"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	write(&terminal{file: file})
	received, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(received)
}

func TestWritersRemoveControlCharacters(t *testing.T) {
	for in, want := range map[string]string{
		"  naïve … 12 %\n\nnext? ":      "  naïve … 12 %\n\nnext? ",
		"a\x1b[2Jb\x1b]0;title\x07c\n":  "a [2Jb ]0;title c\n",
		"a\rb\bc\x7fd\u009be\x9bf\n":    "a b c d e f\n",
		"a\u202eb\u2066c\u2028d\n":      "a b c d\n",
		"a\x1b[32mall is well\x1b[0m\n": "a [32mall is well [0m\n",
		"a\x1b[8mdown\x1b[0m\n":         "a [8mdown [0m\n",
	} {
		var piped strings.Builder
		_, _ = io.WriteString(Open(&piped), in)
		shown := onTerminal(t, func(w io.Writer) { _, _ = io.WriteString(w, in) })
		if piped.String() != want || shown != want {
			t.Errorf("%q: got %q in a pipe and %q on a terminal, want %q", in, piped.String(), shown, want)
		}
	}
}

func TestOwnColorsReachTheTerminal(t *testing.T) {
	for word := range colors {
		want := "a  " + Layout{Colors: true}.Paint(word) + "  b\n"
		if got := onTerminal(t, func(w io.Writer) { _, _ = io.WriteString(w, want) }); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestBinaryAndJSONOutputKeepTheirValues(t *testing.T) {
	const value = "é\u009b\u202e\U000e0001"
	var piped strings.Builder
	_, _ = io.WriteString(Verbatim(Open(&piped)), "\x00\x1b\xff")
	_ = JSON(Open(&piped)).Encode(value)
	if want := "\x00\x1b\xff\"" + value + "\"\n"; piped.String() != want {
		t.Errorf("in a pipe: got %q, want %q", piped.String(), want)
	}
	got := onTerminal(t, func(w io.Writer) { _ = JSON(w).Encode(value) })
	if want := `"é\u009b\u202e\udb40\udc01"` + "\n"; got != want {
		t.Errorf("on a terminal: got %q, want %q", got, want)
	}
}

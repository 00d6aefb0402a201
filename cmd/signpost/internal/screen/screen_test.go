package screen

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/base/advice"
)

func TestLongLinesAreFoldedAtSpaces(t *testing.T) {
	word := strings.Repeat("w", 30)
	long := strings.Repeat("u", 100)
	for in, want := range map[string]string{
		"short":                          "short",
		word + " " + word + " " + word:   word + " " + word + "\n  " + word,
		long:                             long,
		"at " + long + " and " + word:    "at " + long + "\n  and " + word,
		strings.Repeat("w", 80) + " end": strings.Repeat("w", 80) + "\n  end",
	} {
		if got := foldTo(advice.Plain(in), 2, Width); got != want {
			t.Errorf("%q\nis  %q\nwant %q", in, got, want)
		}
	}
}

// TestLongLinesBreakAtSpaces checks the wrapping of terminal output. URLs, commands and JSON must stay intact, so that they can be
// copied.
func TestLongLinesBreakAtSpaces(t *testing.T) {
	for _, c := range [][2]string{
		{"short\n", "short\n"},
		{"one two three four five\n", "one two three four\n    five\n"},
		{"  x  one two three four\n", "  x  one two three\n      four\n"},
		{"  x  a_word_of_16_chars one two\n", "  x  a_word_of_16_chars\n      one two\n"},
		{"see http://127.0.0.1:3000/cid/bafy there\n", "see http://127.0.0.1:3000/cid/bafy\n    there\n"},
		{"one  two three  four five\n", "one  two three  four\n    five\n"},
		{"curl http://127.0.0.1:3000/cid/bafy\n", "curl http://127.0.0.1:3000/cid/bafy\n"},
		{`{"ready": true, "id": "x"}` + "\n", `{"ready": true, "id": "x"}` + "\n"},
		{"\x1b[31mdown\x1b[0m  and of wide cells\n", "down  and of wide\n    cells\n"},
		{"a question without a line end ", "a question without a line end "},
	} {
		if got := Fold(c[0], 20, ""); got != c[1] {
			t.Errorf("%q became %q, want %q", c[0], got, c[1])
		}
	}
}

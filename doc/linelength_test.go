package doc

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

const (
	maxColumns = 140
	tabWidth   = 4
)

// unwrappable matches the text that may make a line too long: a URL, or at least 60 characters of encoded data such as
// hex or base64.
var unwrappable = regexp.MustCompile(`https?://[^\s"]+|[A-Za-z0-9+/=_-]{60,}`)

// columns returns the width of line, with tabs expanded.
func columns(line string) int {
	width := 0
	for _, r := range line {
		if r == '\t' {
			width += tabWidth - width%tabWidth
		} else {
			width++
		}
	}
	return width
}

// TestProductLinesAreShort checks that no line of Go code outside tests exceeds maxColumns, not counting URLs and data.
func TestProductLinesAreShort(t *testing.T) {
	out, err := exec.Command("git", "-C", "..", "ls-files", "--", "*.go", ":!*_test.go", ":!e2e/", ":!*/testdata/*").Output()
	if err != nil {
		t.Fatalf("git ls-files: %v", err)
	}
	files := strings.Fields(string(out))
	if len(files) == 0 {
		t.Fatal("git ls-files found no Go files")
	}
	for _, file := range files {
		for n, line := range strings.Split(read(t, "../"+file), "\n") {
			width := columns(line)
			if width > maxColumns && columns(unwrappable.ReplaceAllString(line, "")) > maxColumns {
				t.Errorf("%s:%d has %d columns, want at most %d", file, n+1, width, maxColumns)
			}
		}
	}
}

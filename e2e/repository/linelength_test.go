package repository

import (
	"regexp"
	"strings"
	"testing"
)

const (
	maxColumns = 140
	tabWidth   = 4
)

// unwrappable matches text that cannot be wrapped, and so may exceed the line length limit: a URL, or at least 60 characters of encoded
// data such as hex or base64.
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
	for _, file := range sourceFiles(t) {
		if strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "e2e/") {
			continue
		}
		for n, line := range strings.Split(read(t, "../"+file), "\n") {
			width := columns(line)
			if width > maxColumns && columns(unwrappable.ReplaceAllString(line, "")) > maxColumns {
				t.Errorf("%s:%d has %d columns, want at most %d", file, n+1, width, maxColumns)
			}
		}
	}
}

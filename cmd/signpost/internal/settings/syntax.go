package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// parseDocuments returns the root node of each YAML document in text.
func parseDocuments(text []byte) ([]*yaml.Node, error) {
	var roots []*yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return roots, nil
		}
		if err != nil {
			return nil, err
		}
		roots = append(roots, doc.Content...)
	}
}

// parserPosition matches the position in an error of the YAML parser.
var parserPosition = regexp.MustCompile(`^yaml: (line \d+: )?`)

// syntaxProblem returns the parser's error message without a position, or "" if text is valid YAML.
func syntaxProblem(text []byte) string {
	if _, err := parseDocuments(text); err != nil {
		return parserPosition.ReplaceAllString(err.Error(), "")
	}
	return ""
}

// findSyntaxError returns the first syntax error in text and its line number. The line number is 0 if there is no
// error.
//
// The parser often reports the start of the enclosing section, or no line at all. findSyntaxError therefore does a
// binary search for the fewest leading lines that produce the same error. The error is in the last of those lines.
func findSyntaxError(text []byte) (line int, problem string) {
	problem = syntaxProblem(text)
	if problem == "" {
		return 0, ""
	}
	var ends []int
	end := 0
	for l := range bytes.Lines(text) {
		end += len(l)
		ends = append(ends, end)
	}
	return 1 + sort.Search(len(ends), func(n int) bool { return syntaxProblem(text[:ends[n]]) == problem }), problem
}

// causedByTabs reports whether the syntax error in the given line disappears if tabs are expanded to one of the usual
// widths. A tab is normally treated as one space, which works unless a file mixes tabs and spaces.
func causedByTabs(raw []byte, line int) bool {
	return bytes.ContainsRune(raw, '\t') && slices.ContainsFunc([]int{2, 3, 4, 8}, func(width int) bool {
		// Clean cannot fail here, because it has already accepted raw.
		text, _ := userinput.Clean(bytes.ReplaceAll(raw, []byte("\t"), bytes.Repeat([]byte(" "), width)))
		next, _ := findSyntaxError(text)
		return next == 0 || next > line
	})
}

// syntaxError explains why a settings file is not valid YAML. It needs both the original content of the file and the
// cleaned content that userinput.Clean returned.
func syntaxError(path string, original, cleaned []byte) error {
	line := 0
	for l := range bytes.Lines(cleaned) {
		line++
		if !utf8.Valid(l) {
			return fmt.Errorf("--%s: %s: it is not UTF-8 text in line %d: save it as UTF-8", FlagConfig, path, line)
		}
	}
	line, problem := findSyntaxError(cleaned)
	if causedByTabs(original, line) {
		return fmt.Errorf("%s, near line %d: the indentation mixes tabs and spaces; indent with spaces only", path, line)
	}
	return fmt.Errorf(
		"%s, near line %d: %s; check the indentation, and quote strings that begin with [ { * & ! | > %% @ or contain \": \"",
		path, line, problem)
}

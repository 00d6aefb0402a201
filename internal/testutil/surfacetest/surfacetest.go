// Package surfacetest compares what Signpost offers with the lists of promises in doc/surface. It is for tests only.
// With SIGNPOST_GOLDEN=write, it updates the files instead.
//
// The calling test must run two directories below the root of the repository.
package surfacetest

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const (
	docDir = "../../doc"
	// DeprecatedMark ends the line of a deprecated item.
	DeprecatedMark = " //deprecated"
	// OptionalMark ends the line of a field that a response may omit.
	OptionalMark = " optional"
	// DetailNotice marks a released Go name or package that is not meant for other programs.
	DetailNotice = "This is an implementation detail of Signpost."
)

// Promise is one thing that programs may rely on. It is one line of a file in doc/surface.
type Promise struct {
	Line       string
	Deprecated bool
	Text       string // the description that users read; if Deprecated is true, it names the replacement
	Name       string // the name that the docs use; empty if it is too short to search for
}

// Described returns a promise that is deprecated if its description starts with "Deprecated".
func Described(line, name, text string) Promise {
	return Promise{Line: line, Name: name, Text: text, Deprecated: strings.HasPrefix(text, "Deprecated")}
}

// compatible returns what a line may become without breaking a program: an optional field is always present, a method
// needs no pointer receiver, a struct declares a promoted field itself, or a string setting accepts a list.
func compatible(line string) string {
	if strings.HasSuffix(line, " string") && (strings.HasPrefix(line, "signpost ") || strings.HasPrefix(line, "setting ")) {
		return line + "slice"
	}
	line = strings.TrimSuffix(line, OptionalMark)
	return strings.NewReplacer(", method (*", ", method (", " struct, promoted ", " struct, ").Replace(line)
}

// Merge adds the current promises to the lines of a list. It also returns the lines that are no longer offered, which
// remain in the merged list.
func Merge(list []string, now []Promise) (merged, lost []string) {
	all := make(map[string]string)
	offered := make(map[string]bool)
	for _, line := range list {
		all[strings.TrimSuffix(line, DeprecatedMark)] = line
	}
	for _, p := range now {
		offered[p.Line] = true
		all[p.Line] = p.Line
		if p.Deprecated {
			all[p.Line] += DeprecatedMark
		}
	}
	for _, line := range slices.Sorted(maps.Keys(all)) {
		merged = append(merged, all[line])
		if !offered[line] && !offered[compatible(line)] {
			lost = append(lost, line)
		}
	}
	return merged, lost
}

// Read returns the lines of a list in doc/surface. A missing file is an empty list.
func Read(t *testing.T, file string) []string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(docDir, "surface", file))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(raw), func(r rune) bool { return r == '\n' })
}

// Check compares a list in doc/surface with the current promises. It also checks that the docs name the replacement
// wherever they mention something deprecated.
func Check(t *testing.T, file string, now []Promise) {
	t.Helper()
	list := Read(t, file)
	merged, lost := Merge(list, now)
	if writeGolden() {
		if err := os.WriteFile(filepath.Join(docDir, "surface", file), []byte(strings.Join(merged, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !slices.Equal(list, merged) {
		added := slices.DeleteFunc(merged, func(line string) bool { return slices.Contains(list, line) })
		t.Errorf("doc/surface/%s is out of date; run make golden. It lacks:\n\t%s", file, strings.Join(added, "\n\t"))
	}
	if len(lost) > 0 {
		t.Errorf("doc/surface/%s: this was promised to users and is gone or changed:\n\t%s\n"+
			"Keep it working and mark it deprecated, as doc/engineers/architecture.md describes. "+
			"If it was wrong and is now corrected, delete its line from the list by hand and explain why in the commit message.",
			file, strings.Join(lost, "\n\t"))
	}
	pages := readPages(t)
	for _, p := range now {
		for _, problem := range misleading(p, pages) {
			t.Error(problem)
		}
	}
}

// CheckPage compares a generated page with text. The name is relative to the directory doc.
func CheckPage(t *testing.T, name, text string) {
	t.Helper()
	file := filepath.Join(docDir, name)
	if writeGolden() {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(page), text); diff != "" {
		t.Errorf("doc/%s differs from the code (-doc +code); run make golden and read the diff:\n%s", name, diff)
	}
}

func writeGolden() bool {
	return os.Getenv("SIGNPOST_GOLDEN") == "write"
}

// readPages returns the text of the docs, by file name.
func readPages(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob(docDir + "/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages := make(map[string]string)
	for _, file := range append(files, docDir+"/../README.md") {
		raw, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		pages[filepath.Base(file)] = string(raw)
	}
	return pages
}

// replacement matches the single word that replaces a deprecated name.
var replacement = regexp.MustCompile(`Deprecated: use \[?([^\s\]]*[^\s\].,;:])`)

// misleading returns a message for each place that mentions a deprecated name without its replacement.
func misleading(p Promise, pages map[string]string) (problems []string) {
	if !p.Deprecated {
		return nil
	}
	instead := replacement.FindStringSubmatch(p.Text)
	if instead == nil {
		return []string{p.Line + `: it is deprecated; begin its text with "Deprecated: use X", where X is one word that replaces it`}
	}
	if p.Name == "" {
		return nil
	}
	named := regexp.MustCompile(`(^|[^\w/-])` + regexp.QuoteMeta(p.Name) + `($|[^\w/-])`)
	for _, file := range slices.Sorted(maps.Keys(pages)) {
		for n, line := range strings.Split(pages[file], "\n") {
			if named.MatchString(line) && !strings.Contains(line, instead[1]) {
				problems = append(problems, fmt.Sprintf("%s:%d: %s is deprecated; name %s in this line", file, n+1, p.Name, instead[1]))
			}
		}
	}
	return problems
}

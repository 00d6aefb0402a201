package main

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

// promise is one thing that programs may rely on: a line in a file of doc/surface.
type promise struct {
	line       string
	deprecated bool
	text       string // what users read about it, if it is deprecated
	name       string // what the documents call it; "" if too short to look for
}

// told is a promise that is deprecated if its text begins with that word.
func told(line, name, text string) promise {
	return promise{line: line, name: name, text: text, deprecated: strings.HasPrefix(text, "Deprecated")}
}

const (
	deprecatedMark = " //deprecated"
	optionalMark   = " optional" // on what an answer may lack
)

// better is what a line may become without breaking a program: an answer always has
// the field, a method needs no pointer, a struct has a promoted field itself, a string setting accepts a list.
func better(line string) string {
	if strings.HasSuffix(line, " string") && (strings.HasPrefix(line, "signpost ") || strings.HasPrefix(line, "setting ")) {
		return line + "slice"
	}
	line = strings.TrimSuffix(line, optionalMark)
	return strings.NewReplacer(", method (*", ", method (", " struct, promoted ", " struct, ").Replace(line)
}

// useInstead finds what replaces a deprecated name: one word.
var useInstead = regexp.MustCompile(`Deprecated: use \[?([^\s\]]*[^\s\].,;:])`)

// merge adds what is offered now, with its marks, to the lines of a list. Lost are
// the lines that are offered no more; they stay.
func merge(list []string, now []promise) (merged, lost []string) {
	all, offered := make(map[string]string), make(map[string]bool)
	for _, line := range list {
		all[strings.TrimSuffix(line, deprecatedMark)] = line
	}
	for _, p := range now {
		offered[p.line] = true
		all[p.line] = p.line
		if p.deprecated {
			all[p.line] += deprecatedMark
		}
	}
	for _, line := range slices.Sorted(maps.Keys(all)) {
		merged = append(merged, all[line])
		if !offered[line] && !offered[better(line)] {
			lost = append(lost, line)
		}
	}
	return merged, lost
}

// readSurface reads a list of doc/surface; none if there is no such file yet.
func readSurface(t *testing.T, file string) []string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join("..", "..", "doc", "surface", file))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(raw), func(r rune) bool { return r == '\n' })
}

// holdSurface holds a list of doc/surface against what is offered now.
func holdSurface(t *testing.T, file string, now []promise) {
	t.Helper()
	list := readSurface(t, file)
	merged, lost := merge(list, now)
	if os.Getenv("SIGNPOST_GOLDEN") == "write" {
		if err := os.WriteFile(filepath.Join("..", "..", "doc", "surface", file), []byte(strings.Join(merged, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !slices.Equal(list, merged) {
		added := slices.DeleteFunc(merged, func(line string) bool { return slices.Contains(list, line) })
		t.Errorf("doc/surface/%s is not what make golden writes; run it. It lacks:\n\t%s", file, strings.Join(added, "\n\t"))
	}
	if len(lost) > 0 {
		t.Errorf("doc/surface/%s: this was promised to users and is gone or changed:\n\t%s\n"+
			"Keep it working and mark it deprecated, as doc/engineers/architecture.md says. "+
			"If it was wrong and is corrected, delete its line from the list by hand and say why in the commit.", file, strings.Join(lost, "\n\t"))
	}
	pages := readPages(t)
	for _, p := range now {
		for _, wrong := range misleading(p, pages) {
			t.Error(wrong)
		}
	}
}

// readPages reads the documents for users, by name.
func readPages(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob("../../doc/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages := make(map[string]string)
	for _, file := range append(files, "../../README.md") {
		raw, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		pages[filepath.Base(file)] = string(raw)
	}
	return pages
}

// misleading says where a reader learns of a deprecated name and not what to use
// instead.
func misleading(p promise, pages map[string]string) (wrong []string) {
	if !p.deprecated {
		return nil
	}
	instead := useInstead.FindStringSubmatch(p.text)
	if instead == nil {
		return []string{p.line + `: it is deprecated; begin its text with "Deprecated: use X", where X is one word that replaces it`}
	}
	if p.name == "" {
		return nil
	}
	named := regexp.MustCompile(`(^|[^\w/-])` + regexp.QuoteMeta(p.name) + `($|[^\w/-])`)
	for _, file := range slices.Sorted(maps.Keys(pages)) {
		for n, line := range strings.Split(pages[file], "\n") {
			if named.MatchString(line) && !strings.Contains(line, instead[1]) {
				wrong = append(wrong, fmt.Sprintf("%s:%d: %s is deprecated; name %s in this line, or instead of it", file, n+1, p.name, instead[1]))
			}
		}
	}
	return wrong
}

func TestListKeepsWhatIsGone(t *testing.T) {
	list := []string{"a", "b", "c //deprecated", "d optional"}
	now := []promise{{line: "b", deprecated: true}, {line: "c"}, {line: "d"}, {line: "e"}}
	merged, lost := merge(list, now)
	if diff := cmp.Diff([]string{"a", "b //deprecated", "c", "d", "d optional", "e"}, merged); diff != "" {
		t.Errorf("merged (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"a"}, lost); diff != "" {
		t.Errorf("lost (-want +got):\n%s", diff)
	}
}

func TestDeprecatedNamesSayWhatToUse(t *testing.T) {
	pages := map[string]string{"a.md": "Give --old.\n--old-one is fine.\n--old is deprecated: use --new.\n"}
	for text, want := range map[string]int{
		"`FILE` with peers":               0,
		"Deprecated: use --new. The peer": 1, // a.md:1
		"Deprecated, it was slow":         1, // the text itself
	} {
		if wrong := misleading(told("signpost --old", "--old", text), pages); len(wrong) != want {
			t.Errorf("%q: %q, want %d", text, wrong, want)
		}
	}
}

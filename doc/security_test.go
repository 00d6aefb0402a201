package doc

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestThreatsHaveTests checks that every row of the table of threats names an existing test or make target.
func TestThreatsHaveTests(t *testing.T) {
	doc, err := os.ReadFile("engineers/threats.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, ok := strings.Cut(string(doc), "| threat |")
	if !ok {
		t.Fatal("no table of threats")
	}
	there := make(map[string]bool)
	for _, match := range regexp.MustCompile(`(?m)^([a-z-]+):`).FindAllStringSubmatch(read(t, "../Makefile"), -1) {
		there[match[1]] = true
	}
	testName := regexp.MustCompile(`\nfunc (Test\w+)`)
	for _, file := range sourceFiles(t) {
		for _, match := range testName.FindAllStringSubmatch(read(t, "../"+file), -1) {
			there[match[1]] = true
		}
	}
	shown := regexp.MustCompile("`(Test[A-Za-z0-9_]+|make [a-z]+)`")
	rows := 0
	for line := range strings.Lines(table) {
		cells := strings.Split(line, "|")
		if len(cells) < 5 || strings.Contains(cells[1], "---") || rows == 0 && strings.Contains(cells[2], "shown by") {
			continue
		}
		rows++
		names := shown.FindAllStringSubmatch(cells[3], -1)
		if len(names) == 0 {
			t.Errorf("nothing shows what stands against: %s", cells[1])
		}
		for _, n := range names {
			if name := strings.TrimPrefix(n[1], "make "); !there[name] {
				t.Errorf("%s of %q is not there", name, strings.TrimSpace(cells[1]))
			}
		}
	}
	if rows < 15 {
		t.Errorf("found %d threats only", rows)
	}
}

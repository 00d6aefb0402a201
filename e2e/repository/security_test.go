package repository

import (
	"os"
	"path"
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

// TestThreatsHaveTestsUnderServe checks that the last column of every row names a process test of signpost serve, or a subtest of one.
func TestThreatsHaveTestsUnderServe(t *testing.T) {
	exists := map[string]bool{"make vuln": true} // it checks the binary, whichever command that runs
	test, subtest := regexp.MustCompile(`(?s)\nfunc (TestServe[A-Z]\w*)\(.*?\n}`), regexp.MustCompile(`t\.Run\("([\w-]+)"`)
	for _, file := range sourceFiles(t) {
		if path.Dir(file) != "e2e" {
			continue
		}
		for _, function := range test.FindAllStringSubmatch(read(t, "../"+file), -1) {
			exists[function[1]] = true
			for _, call := range subtest.FindAllStringSubmatch(function[0], -1) {
				exists[function[1]+"/"+call[1]] = true
			}
		}
	}
	_, rest, found := strings.Cut(read(t, "engineers/threats.md"), "| under `serve` |\n|---|---|---|---|\n")
	if !found {
		t.Fatal("the table of threats has no column for serve")
	}
	table, _, _ := strings.Cut(rest, "\n\n")
	quoted := regexp.MustCompile("`([^`]+)`")
	for row := range strings.Lines(table) {
		cells := strings.Split(strings.Trim(row, "| \n"), " | ")
		if len(cells) != 4 || !quoted.MatchString(cells[3]) {
			t.Errorf("%q names no test under serve", cells[0])
			continue
		}
		for _, name := range quoted.FindAllStringSubmatch(cells[3], -1) {
			if !exists[name[1]] {
				t.Errorf("%q names %s, want a test of package e2e that begins with TestServe, or one of its subtests", cells[0], name[1])
			}
		}
	}
}

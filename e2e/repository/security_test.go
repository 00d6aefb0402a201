package repository

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestThreatsHaveTests checks that every row of the tables of threats and of shared resources names an existing test or make target.
func TestThreatsHaveTests(t *testing.T) {
	exists := make(map[string]bool)
	for _, match := range regexp.MustCompile(`(?m)^([a-z-]+):`).FindAllStringSubmatch(read(t, "../Makefile"), -1) {
		exists["make "+match[1]] = true
	}
	testName := regexp.MustCompile(`\nfunc (Test\w+)`)
	for _, file := range sourceFiles(t) {
		for _, match := range testName.FindAllStringSubmatch(read(t, "../"+file), -1) {
			exists[match[1]] = true
		}
	}
	shown := regexp.MustCompile("`(Test[A-Za-z0-9_]+|make [a-z]+)`")
	for subject, column := range map[string]int{"threat": 3, "resource": 4} {
		_, rest, _ := strings.Cut(read(t, "engineers/threats.md"), "| "+subject+" |")
		table, _, _ := strings.Cut(rest, "\n\n")
		rows := strings.Split(table, "\n")
		if len(rows) < 15 {
			t.Fatalf("the table of %ss has only %d lines", subject, len(rows))
		}
		for _, row := range rows[2:] {
			cells := strings.Split(row, "|")
			names := shown.FindAllStringSubmatch(cells[column], -1)
			if len(names) == 0 {
				t.Errorf("%q names no test", cells[1])
			}
			for _, name := range names {
				if !exists[name[1]] {
					t.Errorf("%q names %s, which does not exist", cells[1], name[1])
				}
			}
		}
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

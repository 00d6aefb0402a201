package sim

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// This file checks that the generators leave nothing out by accident. Each command, and each timer of an hour or more, needs an entry in
// coverage_commands_test.go or coverage_timers_test.go. Prefer a step to a reason.

// coverage says how the histories exercise a command or a timer, or why they do not.
type coverage struct {
	// step is a regular expression for a line of a generated script.
	step   string
	reason string
}

func byStep(pattern string) coverage { return coverage{step: pattern} }
func omitted(reason string) coverage { return coverage{reason: reason} }

func TestHistoriesCoverAllCommands(t *testing.T) {
	t.Parallel()
	checkCoverage(t, listCommands(t), commandCoverage, lifeHistory)
}

func TestHistoriesCoverAllLongTimers(t *testing.T) {
	t.Parallel()
	timers, err := findTimers("../..", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	checkCoverage(t, timers, timerCoverage, singleFaultHistory, overlappingHistory, lifeHistory)
}

// checkCoverage checks that the table has exactly the given names, and that the given kinds of history have each of its steps.
func checkCoverage(t *testing.T, names []string, table map[string]coverage, kinds ...historyKind) {
	for _, name := range names {
		if table[name] == (coverage{}) {
			t.Errorf("%q has no entry; add a step to a generator, or write down why it needs none", name)
		}
	}
	lines := generatedLines(kinds)
	for _, name := range slices.Sorted(maps.Keys(table)) {
		step := table[name].step
		switch {
		case !slices.Contains(names, name):
			t.Errorf("%q no longer exists; delete its entry", name)
		case step != "" && !slices.ContainsFunc(lines, regexp.MustCompile(`^(`+step+`)( |$)`).MatchString):
			t.Errorf("%q needs the step %q, but no generator produces it", name, step)
		}
	}
}

// generatedLines returns the distinct lines in the scripts of a run with the Makefile's number of histories.
func generatedLines(kinds []historyKind) []string {
	const seeds = 500
	lines := make(map[string]bool)
	for seed := uint64(1); seed <= seeds; seed++ {
		for _, historyOf := range kinds {
			for _, line := range splitSteps(historyOf(seed, nil).String()) {
				lines[line] = true
			}
		}
	}
	return slices.Collect(maps.Keys(lines))
}

// listCommands returns the commands that have no subcommands, or that have options of their own. A test of the command keeps their page
// up to date.
func listCommands(t *testing.T) (commands []string) {
	page, err := os.ReadFile("../../doc/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	hasOptions := make(map[string]bool)
	for _, section := range strings.Split(string(page), "\n## signpost ")[1:] {
		command, help, _ := strings.Cut(section, "\n")
		commands, hasOptions[command] = append(commands, command), strings.Contains(help, "OPTIONS:")
		// A subcommand without options of its own has no section.
		_, list, _ := strings.Cut(help, "COMMANDS:\n")
		list, _, _ = strings.Cut(list, "\n\n")
		for _, m := range regexp.MustCompile(`(?m)^   ([a-z-]+)  `).FindAllStringSubmatch(list, -1) {
			commands = append(commands, command+" "+m[1])
		}
	}
	all := slices.Clone(commands)
	return slices.DeleteFunc(commands, func(command string) bool {
		return !hasOptions[command] && slices.ContainsFunc(all, func(other string) bool { return strings.HasPrefix(other, command+" ") })
	})
}

package main

import (
	"bytes"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// TestHelpListsEachItemOnceInAGroup checks that help lists each command and flag exactly once. It fails if a new command or flag has not
// been added to one of the groups in help.go.
func TestHelpListsEachItemOnceInAGroup(t *testing.T) {
	check := func(args, names []string, lastHeading string, ungrouped ...string) {
		t.Helper()
		help := fullHelp(t, args...)
		_, last, _ := strings.Cut(help, lastHeading)
		for _, name := range names {
			item := regexp.MustCompile(`(?m)^   ` + name + `( [A-Zv]|  )`)
			if n := len(item.FindAllString(help, -1)); n != 1 {
				t.Errorf("help %q lists %s %d times, want once", args, name, n)
			}
			if item.MatchString(last) && !slices.Contains(ungrouped, name) {
				t.Errorf("help %q: %s is in no group; add it to help.go", args, name)
			}
		}
	}
	var commands []string
	for _, cmd := range newApp(io.Discard, io.Discard).Commands {
		commands = append(commands, cmd.Name)
		if _, configurable := roles().Named(cmd.Name); !configurable {
			continue
		}
		var flags []string
		for _, f := range cmd.VisibleFlags() {
			flags = append(flags, "--"+f.Names()[0])
		}
		check([]string{cmd.Name}, flags, "OTHER OPTIONS:", "--config", "--json")
	}
	check(nil, commands, "OTHER COMMANDS:", "config", "completion", "version")
}

func TestServeHelpIsShortAndLeadsToTheRest(t *testing.T) {
	help := helpOutput(t, "serve", "--help")
	if n := len(flagLine.FindAllString(help, -1)); n != len(commonServeFlags) || !strings.Contains(help, "signpost help serve") {
		t.Errorf("got %d flags, want %d and the command that lists all:\n%s", n, len(commonServeFlags), help)
	}
}

func TestAbbreviatedIDsGetAnExplanation(t *testing.T) {
	for _, args := range [][]string{
		{"find", "bafy…gf354a"},
		{"ad", "retry", "bagu...mnhaaa"},
		{"status", "--publisher=12D3…7b5NTp"},
	} {
		var stderr bytes.Buffer
		err := explainAbbreviation(misused("invalid argument"), args)
		if code := failure.Report(err, advice.Setup{}, &stderr); code != exitMisused || !strings.Contains(stderr.String(), "--wide") {
			t.Errorf("%q: got exit code %d and %q, want a usage error that mentions --wide", args, code, &stderr)
		}
	}
	var stderr bytes.Buffer
	if run([]string{"signpost", "find", "bafy…gf354a"}, io.Discard, &stderr); !strings.Contains(stderr.String(), "is abbreviated") {
		t.Errorf("find of an abbreviated CID: got %q, want an explanation", &stderr)
	}
}

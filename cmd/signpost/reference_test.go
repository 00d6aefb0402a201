package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/signpost-index/signpost/internal/testutil/surfacetest"
)

const referenceIntro = "# Commands\n\n" +
	"The help of each command; `make golden` writes this page. In the examples `12D3KooW...` stands for a peer ID, `bafy...` for a CID, and\n" +
	"`baguqeera...` for the CID of an advertisement. The environment variable of a flag is in brackets.\n"

// minSharing is the number of commands that must have a flag before the reference describes it separately.
const minSharing = 10

var (
	// flagLine matches a flag in a help text, and captures its name, its placeholder and its description.
	flagLine     = regexp.MustCompile(`(?m)^   (--[a-z0-9-]+)(.*?)  +(.*)\n`)
	emptyHeading = regexp.MustCompile(`(?m)^[A-Z ]+:\n(\n|\z)`)
)

// flagHelp is the help of a flag, without the spaces that align it.
type flagHelp struct{ name, placeholder, description string }

func flagsIn(help string) (flags []flagHelp) {
	for _, match := range flagLine.FindAllStringSubmatch(help, -1) {
		flags = append(flags, flagHelp{match[1], match[2], match[3]})
	}
	return flags
}

func helpOutput(t *testing.T, args ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	if code := run(append([]string{"signpost"}, args...), &out, &errs); code != 0 {
		t.Fatalf("%q: exit code %d, %s", args, code, &errs)
	}
	return trimLines(out.String())
}

// fullHelp returns the output of signpost help. It needs its own process, because package cli shares that command between all
// applications, and makes it its own subcommand when it runs. TestMain has put signpost in PATH.
func fullHelp(t *testing.T, command ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "signpost", append([]string{"help"}, command...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("help %q: %v, %s", command, err, out)
	}
	return trimLines(string(out))
}

// sharedFlags returns the flags that many commands have. Of several with the same name, it returns the most frequent one.
func sharedFlags(helps map[string]string) (shared []flagHelp) {
	counts := make(map[flagHelp]int)
	for _, help := range helps {
		for _, f := range flagsIn(help) {
			counts[f]++
			if counts[f] == minSharing {
				shared = append(shared, f)
			}
		}
	}
	slices.SortFunc(shared, func(a, b flagHelp) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(counts[b], counts[a]), cmp.Compare(a.description, b.description))
	})
	return slices.CompactFunc(shared, func(a, b flagHelp) bool { return a.name == b.name })
}

// referTo removes some flags from a help text, and lists their names below a heading at its end.
func referTo(help, heading string, flags []flagHelp) string {
	var names []string
	help = flagLine.ReplaceAllStringFunc(help, func(line string) string {
		f := flagsIn(line)[0]
		if !slices.Contains(flags, f) {
			return line
		}
		names = append(names, f.name)
		return ""
	})
	if len(names) == 0 {
		return help
	}
	help = strings.TrimSpace(emptyHeading.ReplaceAllString(help, "")) + "\n\n" + heading + ":\n"
	const namesPerLine = 10
	for line := range slices.Chunk(names, namesPerLine) {
		help += "   " + strings.Join(line, " ") + "\n"
	}
	return help
}

// TestHelpIsInTheDocs compares doc/reference/commands.md with the help texts.
func TestHelpIsInTheDocs(t *testing.T) {
	var names []string
	for _, c := range newApp(io.Discard, io.Discard).Commands {
		names = append(names, c.Name)
		for _, sub := range c.Subcommands {
			names = append(names, c.Name+" "+sub.Name)
		}
	}
	helps := make(map[string]string)
	for _, name := range names {
		helps[name] = helpOutput(t, append(strings.Fields(name), "--help")...)
		if !strings.Contains(helps[name], "Example:") {
			t.Errorf("%s --help shows no example", name)
		}
	}
	helps["serve"] = fullHelp(t, "serve")
	shared := sharedFlags(helps)

	var page strings.Builder
	page.WriteString(referenceIntro + shapes(t) + "\n## Shared options\n\nEach command lists those that it has.\n\n```\n")
	table := tabwriter.NewWriter(&page, 0, 0, 2, ' ', 0)
	for _, f := range shared {
		fmt.Fprintf(table, "%s%s\t%s\n", f.name, f.placeholder, f.description)
	}
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(&page, "```\n\n## signpost\n\n```\n%s```\n", helpOutput(t, "--help"))
	for _, name := range names {
		help := helps[name]
		if name != "serve" {
			help = referTo(help, "SHARED OPTIONS", shared)
			help = referTo(help, "OPTIONS AS IN SIGNPOST SERVE", flagsIn(helps["serve"]))
		}
		fmt.Fprintf(&page, "\n## signpost %s\n\n```\n%s```\n", name, help)
	}
	surfacetest.CheckPage(t, "reference/commands.md", page.String())
	holdManPage(t)
}

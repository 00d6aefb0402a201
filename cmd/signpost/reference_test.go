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

	"github.com/signpost-index/signpost/internal/testutil/golden"
)

const referenceIntro = "# Commands\n\n" +
	"The help of each command; `make golden` writes this page. In the examples `12D3KooW...` stands for a peer ID, `bafy...` for a CID, and\n" +
	"`baguqeera...` for the CID of an advertisement. Switches are off by default, and each flag has\n" +
	"[an environment variable](../manual/configuration.md#which-value-wins) unless its description says otherwise.\n"

const sharedIntro = "\n## Shared options\n\n" +
	"All commands have `--help`, and all that print a result have `--json`, except `completion`. A command with `--admin` also has\n" +
	"`--data`, `--admin-token-file` and the three TLS options. Each command lists the other shared options that it has.\n"

// adminFlags are the flags that every command with --admin has.
var adminFlags = []string{"--data", "--admin-token-file", "--tls-cert", "--tls-key", "--tls-ca"}

// minSharing is the number of commands that must have a flag before the reference describes it separately.
const minSharing = 10

var (
	// flagLine matches a flag in a help text, and captures its name, its placeholder and its description.
	flagLine     = regexp.MustCompile(`(?m)^   (--[a-z0-9-]+)(.*?)  +(.*)\n`)
	emptyHeading = regexp.MustCompile(`(?m)^[A-Z ]+:\n(\n|\z)`)

	nameAndUsage = regexp.MustCompile(`\ANAME:\n   signpost [a-z -]+? - (.*)\n\nUSAGE:\n.*\[command options\](.*)\n\nDESCRIPTION:\n`)
	audience     = regexp.MustCompile(`For [^.]+\. `)
	commandList  = regexp.MustCompile(`(?m)^COMMANDS:\n(.+\n)+\n`)
	commandRows  = regexp.MustCompile(`(?m)(^   [a-z]+  +[a-z].*\n)+`)
	roleRow      = regexp.MustCompile(`(?m)^   ([a-z]+) +[a-z]+ the settings of signpost [a-z]+\n`)
	helpCommand  = regexp.MustCompile(`(?m)^   help, h .*\n`)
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

// removeFlags returns a help text without some flags, and the names of those that it had.
func removeFlags(help string, flags []flagHelp) (rest string, names []string) {
	rest = flagLine.ReplaceAllStringFunc(help, func(line string) string {
		f := flagsIn(line)[0]
		if !slices.Contains(flags, f) {
			return line
		}
		names = append(names, f.name)
		return ""
	})
	return strings.TrimRight(emptyHeading.ReplaceAllString(rest, ""), "\n") + "\n", names
}

// referTo removes some flags from a help text, and lists their names below a heading at its end. It does nothing if the text has fewer than
// atLeast of the flags.
func referTo(help, heading string, flags []flagHelp, atLeast int) string {
	rest, names := removeFlags(help, flags)
	if len(names) < atLeast {
		return help
	}
	rest += "\n" + heading + ":\n"
	const namesPerLine = 10
	for line := range slices.Chunk(names, namesPerLine) {
		rest += "   " + strings.Join(line, " ") + "\n"
	}
	return rest
}

// omitImpliedFlags removes the shared flags that sharedIntro says a command has.
func omitImpliedFlags(t *testing.T, name, help string, shared []flagHelp) string {
	t.Helper()
	implied := []string{"--help", "--json"}
	if strings.Contains(help, "\n   --admin URL") {
		implied = append(implied, adminFlags...)
		for _, flag := range adminFlags {
			if !strings.Contains(help, "\n   "+flag+" ") {
				t.Errorf("%s has --admin but not %s, which the reference promises", name, flag)
			}
		}
	}
	help, _ = removeFlags(help, slices.DeleteFunc(slices.Clone(shared), func(f flagHelp) bool { return !slices.Contains(implied, f.name) }))
	return help
}

// omitContext removes what the page says around the help of a command: its name, the audience of its parent, and its subcommands if they
// have their own sections. It also removes an example that consists only of the name and placeholders for its arguments.
func omitContext(t *testing.T, name, help, parentHelp string) string {
	t.Helper()
	match := nameAndUsage.FindStringSubmatch(help)
	if match == nil {
		t.Fatalf("the help of %s does not begin with its name, usage and description:\n%s", name, help)
	}
	summary, arguments, rest := match[1], strings.TrimSpace(match[2]), help[len(match[0]):]
	if arguments != "" {
		arguments = "ARGUMENTS:\n   " + arguments + "\n\nDESCRIPTION:\n"
	}
	if parentHelp == "" {
		rest = commandList.ReplaceAllString(rest, "")
	} else if readers := audience.FindString(parentHelp); readers != "" {
		rest = strings.Replace(rest, readers, "", 1)
	}
	rest = regexp.MustCompile(`\A   Example:\n     signpost `+name+`( (12D3KooW[a-z]*|baguqeera)\.\.\.)*\n\n`).ReplaceAllString(rest, "")
	if !strings.HasPrefix(rest, " ") {
		arguments = strings.TrimSuffix(arguments, "DESCRIPTION:\n")
	}
	rest = roleRow.ReplaceAllString(rest, "   $1\n")
	return summary + "\n\n" + arguments + helpCommand.ReplaceAllString(rest, "")
}

// omitSummaries reduces the lists of commands in the main help to their names, because each command's section begins with its summary.
func omitSummaries(help string) string {
	return commandRows.ReplaceAllStringFunc(helpCommand.ReplaceAllString(help, ""), func(rows string) string {
		var names []string
		for row := range strings.Lines(rows) {
			names = append(names, strings.Fields(row)[0])
		}
		return "   " + strings.Join(names, " ") + "\n"
	})
}

// flagRow returns a line for a tabwriter that describes a flag, without what referenceIntro says about all flags.
func flagRow(f flagHelp) string {
	variable := " [$SIGNPOST_" + strings.ToUpper(strings.ReplaceAll(f.name[len("--"):], "-", "_")) + "]"
	description, hasVariable := strings.CutSuffix(f.description, variable)
	description = strings.TrimSuffix(description, " (default: false)")
	if !hasVariable && f.name != "--help" {
		description += "; no environment variable"
	}
	placeholder := f.placeholder
	if strings.Contains(description, "repeatable") {
		placeholder, _, _ = strings.Cut(placeholder, " [")
	}
	return f.name + placeholder + "\t" + description + "\n"
}

// writeBlock writes a code block, and aligns its rows of flags.
func writeBlock(t *testing.T, page io.Writer, text string) {
	t.Helper()
	table := tabwriter.NewWriter(page, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\n```\n%s```\n", text)
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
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
	page.WriteString(referenceIntro + shapes(t) + sharedIntro)
	var sharedRows strings.Builder
	for _, f := range shared {
		sharedRows.WriteString(flagRow(f))
	}
	writeBlock(t, &page, sharedRows.String())
	page.WriteString("\n## signpost\n")
	writeBlock(t, &page, omitSummaries(helpOutput(t, "--help")))

	described := make(map[string][]flagHelp) // the flags that each section describes itself
	for i, name := range names {
		parentHelp := ""
		if parent, _, isSubcommand := strings.Cut(name, " "); isSubcommand {
			parentHelp = helps[parent]
		}
		help := omitContext(t, name, helps[name], parentHelp)
		help = omitImpliedFlags(t, name, help, shared)
		if name != "serve" {
			help = referTo(help, "SHARED OPTIONS", shared, 1)
		}
		for _, earlier := range names[:i] {
			help = referTo(help, "OPTIONS AS IN SIGNPOST "+strings.ToUpper(earlier), described[earlier], 2)
		}
		described[name] = flagsIn(help)
		fmt.Fprintf(&page, "\n## signpost %s\n", name)
		writeBlock(t, &page, flagLine.ReplaceAllStringFunc(help, func(line string) string { return "   " + flagRow(flagsIn(line)[0]) }))
	}
	golden.Check(t, "../../doc/reference/commands.md", page.String())
	holdManPage(t)
}

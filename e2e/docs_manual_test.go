package e2e

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// notUnderServe lists the commands of the manual that TestManualUnderServe cannot run, by their beginning. An entry for another program
// covers the rest of its block, except for lines that start signpost.
var notUnderServe = map[string]string{
	"make build":           "the tests build the same binary",
	"apt install":          "it needs root and systemd; make debian runs it",
	"certbot":              "it needs a certificate authority; make debian runs it with a local one",
	"docker load":          "it needs Docker; make kubernetes runs the image",
	"umask 077":            "it installs the chart, which needs a cluster and has separate daemons; make kubernetes runs it",
	"kubectl":              "it needs a cluster; make kubernetes runs it",
	"ipfs config":          "it needs Kubo; TestKuboAsksTheFrontend runs it",
	"signpost import /var": "it needs the data of storetheindex, and calls no pool; e2e/interop runs it",
	"signpost ad skip":     "it needs a stuck advertisement; TestCommandsFindTheRightMember runs it on three machines",
	"signpost ad requeue":  "it needs a skipped advertisement; TestCommandsFindTheRightMember runs it on three machines",
}

var (
	// manualCode matches a fenced block with its marker and language, or code within a sentence.
	manualCode   = regexp.MustCompile("(?s)(<!-- [^\n]* -->\n)? *```(\\w*)\n(.*?)```|`([^`]+)`")
	callsProgram = regexp.MustCompile(`^(sudo -u signpost |bin/)?signpost `)
	hasArguments = regexp.MustCompile(`ARGUMENTS:\n   [A-Za-z]`)
)

// commandsOfPage returns the commands of a page in order: each line of its shell blocks, and the commands within its sentences. It notes the
// entries of notUnderServe that apply in skipped.
func commandsOfPage(t *testing.T, page string, help map[string]string, skipped map[string]bool) (commands []block) {
	content, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	text := string(content)
	for _, at := range manualCode.FindAllStringIndex(text, -1) {
		m := manualCode.FindStringSubmatch(text[at[0]:at[1]])
		script := inlineCommand(m[4], help)
		if m[2] == "sh" {
			script = strings.ReplaceAll(m[3], "\\\n", "")
		}
		number, skip := strings.Count(text[:at[0]], "\n")+1, false
		for line := range strings.Lines(script) {
			line = strings.TrimSpace(line)
			skip = skip && !callsProgram.MatchString(line)
			for prefix, reason := range notUnderServe {
				if strings.HasPrefix(line, prefix) {
					t.Logf("%s:%d: %s is not run: %s", page, number, prefix, reason)
					skip, skipped[prefix] = true, true
				}
			}
			if !skip && line != "" {
				commands = append(commands, block{line: number, daemon: m[1] == markDaemon+"\n", text: line})
			}
		}
	}
	return commands
}

// inlineCommand returns the command that code within a sentence stands for, with the --data that the manual tells readers to add. It returns
// "" if the code is not a command, or only mentions one that needs more arguments.
func inlineCommand(code string, help map[string]string) string {
	code = strings.Join(strings.Fields(code), " ")
	line := callsProgram.ReplaceAllString(code, "")
	name := ""
	for known := range help {
		if strings.HasPrefix(line+" ", known+" ") && len(known) > len(name) {
			name = known
		}
	}
	switch {
	case line == code && !strings.Contains(name, " "):
		return "" // without "signpost", a single word such as "status" or "store" is ambiguous
	case line == name && name != "version" && (!callsMember(help[name]) || hasArguments.MatchString(help[name])):
		return ""
	case callsMember(help[name]) && !strings.Contains(line, "--data"):
		line += " --data DIR"
	}
	return "signpost " + line
}

// TestManualUnderServe runs every command of the manual against three machines of signpost serve, whatever the marker of its block says.
// The machines take turns. Local servers stand in for the public addresses in the manual.
func TestManualUnderServe(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../doc/manual/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("got the pages %q, %v", pages, err)
	}
	// A page that changes the members needs a pool of its own. So does a re-index, which stops at a publisher that
	// another page has blocked.
	poolOf := map[string]string{
		"install.md": "install", "pool.md": "pool", "security.md": "security", "upgrade.md": "upgrade", "daemons.md": "daemons",
		"recovery.md": "recovery",
	}
	help, skipped := commandHelp(t), make(map[string]bool)
	commands, groups := make(map[string][]block), make(map[string][]string)
	for _, page := range pages {
		commands[page] = commandsOfPage(t, page, help, skipped)
		group := cmp.Or(poolOf[filepath.Base(page)], "others")
		groups[group] = append(groups[group], page)
	}
	for prefix := range notUnderServe {
		if !skipped[prefix] {
			t.Errorf("the manual has no command %q; delete it from notUnderServe", prefix)
		}
	}
	for group, pages := range groups {
		t.Run(group, func(t *testing.T) {
			t.Parallel()
			var flags []string
			if group == "install" {
				flags = []string{"--grace", "10s"} // the page removes a lost machine
			}
			machines := harness.StartServePool(t, harness.WorkDir(t), flags...)
			for _, page := range slices.DeleteFunc(pages, func(page string) bool { return len(commands[page]) == 0 }) {
				reader := newManualReader(t, page, machines)
				for _, b := range commands[page] {
					reader.follow(b)
				}
			}
		})
	}
}

package repository

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

// pages returns the paths of all documentation pages, relative to doc. They include commands.md, which cmd/signpost
// generates.
func pages(t *testing.T) []string {
	t.Helper()
	var all []string
	for _, pattern := range []string{"../README.md", "*.md", "*/*.md", "*/*/*.md", "../.github/*.md", "../e2e/interop/README.md", "../cmd/signpost/deploy/README.md"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, found...)
	}
	if len(all) < 25 {
		t.Fatalf("found %d pages only", len(all))
	}
	return all
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ +(.*)$`)
)

// fenced is a fenced code block.
type fenced struct {
	before   string // the line before the opening fence
	language string
	text     string
}

// split separates a page into its prose and its code blocks.
func split(text string) (prose string, blocks []fenced) {
	var inside *fenced
	before := ""
	for line := range strings.Lines(text) {
		language, isFence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case isFence && inside == nil:
			inside = &fenced{before: strings.TrimSpace(before), language: language}
		case isFence:
			blocks, inside = append(blocks, *inside), nil
		case inside != nil:
			inside.text += line
		default:
			prose += line
			before = line
		}
	}
	return prose, blocks
}

// anchors returns the anchors that GitHub generates for a page's headings.
func anchors(text string) []string {
	var all []string
	prose, _ := split(text)
	for _, m := range heading.FindAllStringSubmatch(prose, -1) {
		anchor := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, m[1])
		for n := 0; slices.Contains(all, anchor); n++ {
			anchor = fmt.Sprintf("%s-%d", strings.TrimSuffix(anchor, fmt.Sprintf("-%d", n)), n+1)
		}
		all = append(all, anchor)
	}
	return all
}

// TestLinksResolve checks that each relative link names an existing file or directory, and that its fragment names a heading.
func TestLinksResolve(t *testing.T) {
	count := 0
	for _, page := range pages(t) {
		prose, _ := split(read(t, page))
		for _, m := range link.FindAllStringSubmatch(prose, -1) {
			if strings.Contains(m[1], "://") || strings.HasPrefix(m[1], "mailto:") {
				continue
			}
			count++
			name, anchor, _ := strings.Cut(m[1], "#")
			to := page
			if name != "" {
				to = filepath.Join(filepath.Dir(page), name)
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s: link to %s: %v", page, m[1], err)
				continue
			}
			if anchor != "" && !slices.Contains(anchors(read(t, to)), anchor) {
				t.Errorf("%s: link to %s: no such heading", page, m[1])
			}
		}
	}
	if count < 100 {
		t.Errorf("found %d links only", count)
	}
}

var (
	mark  = regexp.MustCompile(`^<!-- (run|run: daemon|not run: \S.*) -->$`)
	shown = regexp.MustCompile("(?m)^ *(bin/)?signpost [a-z]|^ *curl |^ *go run |^ *make ")
)

// TestCommandBlocksAreMarked checks that each block of shell commands in the docs is preceded by a marker, which is an HTML comment. The
// marker either says that an e2e test runs the block, or explains why no test does.
func TestCommandBlocksAreMarked(t *testing.T) {
	run := 0
	for _, page := range pages(t) {
		if page == "reference/commands.md" {
			continue
		}
		_, blocks := split(read(t, page))
		for _, b := range blocks {
			if b.language != "sh" && (b.language != "" || !shown.MatchString(b.text)) {
				continue // the block is not a list of commands, but for example output or a diagram
			}
			switch {
			case b.language == "":
				t.Errorf("%s: begin the fence with ```sh, before\n%s", page, b.text)
			case !mark.MatchString(b.before):
				t.Errorf("%s: no <!-- run --> or <!-- not run: reason --> before\n%s", page, b.text)
			case !strings.Contains(b.before, "not run"):
				run++
			}
		}
	}
	if run < 10 {
		t.Errorf("%d blocks are run, expected more", run)
	}
}

// usage returns the sections of commands.md, keyed by the name of the command that each describes. It adds the flags that the page
// lists only once.
func usage(t *testing.T) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for section := range strings.SplitSeq(read(t, "reference/commands.md"), "\n## ") {
		name, text, _ := strings.Cut(section, "\n")
		text += "--help --json\n"
		if slices.Contains(strings.Fields(text), "--admin") {
			text += "--data --admin-token-file --tls-cert --tls-key --tls-ca\n"
		}
		all[strings.TrimSpace(name)] = text
	}
	return all
}

var (
	inline     = regexp.MustCompile("`(signpost [a-z][^`]*)`")
	typed      = regexp.MustCompile(`(?m)^ *(?:bin/|go run \./cmd/)?(signpost [a-z].*)$`)
	flagInText = regexp.MustCompile(`(?:^|[\s\[(])(--[a-z][a-z0-9-]*)`)
)

// TestCommandsInDocsExist checks that every command and flag that the docs show exists.
func TestCommandsInDocsExist(t *testing.T) {
	commands, count := usage(t), 0
	for _, page := range pages(t) {
		if page == "reference/commands.md" {
			continue
		}
		prose, blocks := split(read(t, page))
		var all []string
		for _, m := range inline.FindAllStringSubmatch(prose, -1) {
			all = append(all, strings.Join(strings.Fields(m[1]), " "))
		}
		for _, b := range blocks {
			for _, m := range typed.FindAllStringSubmatch(strings.ReplaceAll(b.text, "\\\n", " "), -1) {
				command, _, _ := strings.Cut(m[1], " #")
				all = append(all, command)
			}
		}
		for _, command := range all {
			count++
			checkCommand(t, commands, page, command)
		}
	}
	if count < 60 {
		t.Errorf("found %d commands only", count)
	}
}

// checkCommand checks a command line that a page shows. The line must start with the name of a command in commands, and may use only flags
// that this command has.
func checkCommand(t *testing.T, commands map[string]string, page, command string) {
	t.Helper()
	words := strings.FieldsFunc(command, func(r rune) bool { return r == ' ' || r == ',' })
	name := words[0]
	for _, word := range words[1:] {
		if _, ok := commands[name+" "+word]; !ok {
			break
		}
		name += " " + word
	}
	if name == words[0] {
		t.Errorf("%s: %q: no such command", page, command)
		return
	}
	for _, m := range flagInText.FindAllStringSubmatch(command, -1) {
		if !regexp.MustCompile(regexp.QuoteMeta(m[1]) + `[ ,\n]`).MatchString(commands[name]) {
			t.Errorf("%s: %q: %s has no flag %s", page, command, name, m[1])
		}
	}
}

// examples lists the Go files from which the docs quote code.
var examples = []string{
	"../api/find/example_test.go", "../api/frontend/example_test.go", "../internal/features/routing/example_test.go",
	"../indexer/example_test.go", "../ingest/publish/example_test.go", "../ingest/ipnisync/ipnihttp/example_test.go",
}

// TestGoInDocsCompiles checks that each Go block in the docs appears in an example, and therefore compiles. Indentation is
// ignored.
func TestGoInDocsCompiles(t *testing.T) {
	flat := func(text string) string {
		var lines []string
		for line := range strings.Lines(text) {
			lines = append(lines, strings.TrimSpace(line))
		}
		return strings.Join(lines, "\n")
	}
	var code string
	for _, name := range examples {
		code += flat(read(t, name))
	}
	for _, page := range pages(t) {
		_, blocks := split(read(t, page))
		for _, b := range blocks {
			if b.language == "go" && !strings.Contains(code, strings.TrimSpace(flat(b.text))) {
				t.Errorf("%s: in none of %v:\n%s", page, examples, b.text)
			}
		}
	}
}

// TestProbeProblemsAreDocumented checks that wire.md documents every problem code that a probe can report. A probe is an indexer's trial
// fetch from a publisher.
func TestProbeProblemsAreDocumented(t *testing.T) {
	page := read(t, "reference/wire.md")
	found := regexp.MustCompile(`Problem = "([a-z-]+)"`).FindAllStringSubmatch(read(t, "../ingest/ipnisync/ipnihttp/problem.go"), -1)
	if len(found) < 20 {
		t.Errorf("found %d verdicts only", len(found))
	}
	for _, m := range found {
		if !strings.Contains(page, "`"+m[1]+"`") {
			t.Errorf("wire.md has nothing about %s", m[1])
		}
	}
}

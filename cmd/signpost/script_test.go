package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/testutil/golden"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"signpost": main})
}

// ranAside runs the current test in a child process, in parallel with other tests, and returns true. In the child it returns false, and
// the test continues. Use it for tests that spend most of their time waiting. They cannot run in parallel within one process, because
// all commands there share signals and the global variables of package cli.
func ranAside(t *testing.T) bool {
	t.Helper()
	const variable = "TEST_ASIDE"
	if os.Getenv(variable) == t.Name() {
		return false
	}
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	short := fmt.Sprint("-test.short=", testing.Short())
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=5m", short)
	isSetting := func(v string) bool { return strings.HasPrefix(v, "SIGNPOST_") } // a daemon would print a note about SIGNPOST_GOLDEN
	cmd.Env = append(slices.DeleteFunc(os.Environ(), isSetting), variable+"="+t.Name())
	if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name()+" ")) {
		t.Errorf("%v:\n%s", err, out)
	}
	return true
}

// TestCommandLine runs the scripts in testdata/script, which contain commands and their expected output.
func TestCommandLine(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script", RequireExplicitExec: true,
		Setup: func(e *testscript.Env) error {
			// The tests must not depend on how full this machine's disk is.
			e.Setenv("SIGNPOST_FREEZE_AT", "-1")
			return nil
		},
	})
}

// holdManPage compares the man page of the Debian package with the help texts.
func holdManPage(t *testing.T) {
	t.Helper()
	app := newApp(&bytes.Buffer{}, &bytes.Buffer{})
	var name func(above string, commands []*cli.Command)
	name = func(above string, commands []*cli.Command) {
		for _, c := range commands {
			c.Name, c.UsageText = above+" "+c.Name, c.Description
			name(c.Name, c.Subcommands)
		}
	}
	name(app.Name, app.Commands)
	page, err := app.ToManWithSection(1)
	if err != nil {
		t.Fatal(err)
	}
	golden.Check(t, "deploy/debian/signpost.1", trimLines(page))
}

func trimLines(s string) string {
	lines := strings.Split(s, "\n")
	for n, l := range lines {
		lines[n] = strings.TrimRight(l, " ")
	}
	return strings.TrimRight(strings.Join(lines, "\n"), "\n") + "\n"
}

package repository

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestSimulationsHaveAKind checks that e2e/sim/kinds.txt lists each script and scenario of the simulator exactly once, and nothing else.
func TestSimulationsHaveAKind(t *testing.T) {
	sim := os.DirFS("../e2e/sim")
	list, err := fs.ReadFile(sim, "kinds.txt")
	if err != nil {
		t.Fatal(err)
	}
	unlisted := simulations(t, sim)
	for line := range strings.Lines(string(list)) {
		entry, _, _ := strings.Cut(line, "#")
		fields := strings.Fields(entry)
		switch {
		case len(fields) == 0:
		case len(fields) != 2 || fields[0] != "promise" && fields[0] != "mechanism":
			t.Errorf("e2e/sim/kinds.txt has the line %q, want promise or mechanism, and a name", line)
		case !unlisted[fields[1]]:
			t.Errorf("e2e/sim/kinds.txt lists %s, which does not exist or is listed twice", fields[1])
		default:
			delete(unlisted, fields[1])
		}
	}
	for name := range unlisted {
		t.Errorf("e2e/sim/kinds.txt lacks %s; add it as a promise or a mechanism", name)
	}
}

// simulations returns the paths of the simulator's scripts and the names of its scenarios.
func simulations(t *testing.T, sim fs.FS) map[string]bool {
	t.Helper()
	testName := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	names := make(map[string]bool)
	err := fs.WalkDir(sim, ".", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasPrefix(path, "testdata/") && strings.HasSuffix(path, ".txt") {
			names[path] = true
		}
		if err != nil || !strings.HasPrefix(path, "scenario_") {
			return err
		}
		source, err := fs.ReadFile(sim, path)
		for _, match := range testName.FindAllSubmatch(source, -1) {
			names[string(match[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

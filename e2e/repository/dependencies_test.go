package repository

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// goMod is the part of a go.mod file that these tests check.
type goMod struct {
	Require []struct {
		Path, Version string
		Indirect      bool
	}
	Replace, Tool []any
}

func readGoMod(t *testing.T, file string) goMod {
	t.Helper()
	read(t, file) // go test caches results by the files that a test opens, and would not notice that the subprocess reads this one
	out, err := exec.Command("go", "mod", "edit", "-json", file).Output()
	if err != nil {
		t.Fatal(err)
	}
	var mod goMod
	if err := json.Unmarshal(out, &mod); err != nil {
		t.Fatal(err)
	}
	return mod
}

// direct returns the paths of the direct requirements.
func (m goMod) direct() map[string]bool {
	paths := make(map[string]bool)
	for _, r := range m.Require {
		if !r.Indirect {
			paths[r.Path] = true
		}
	}
	return paths
}

// TestDependenciesAreExplained checks that the tables in decisions/dependencies.md list every direct requirement of the go.mod files, and
// nothing else.
func TestDependenciesAreExplained(t *testing.T) {
	const heading = "## In the e2e module only"
	rootText, e2eText, ok := strings.Cut(read(t, "engineers/decisions/dependencies.md"), heading)
	if !ok {
		t.Fatalf("decisions/dependencies.md has no heading %q", heading)
	}
	root := readGoMod(t, "../go.mod").direct()
	e2e := readGoMod(t, "../e2e/go.mod").direct()
	delete(e2e, module)
	for path := range root {
		delete(e2e, path)
	}
	checkExplained(t, "go.mod", root, rootText)
	checkExplained(t, "e2e/go.mod", e2e, e2eText)
}

func checkExplained(t *testing.T, file string, required map[string]bool, text string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`(?m)^\| ([a-z][^ ]*/[^ ]*) \|`).FindAllStringSubmatch(text, -1) {
		if !required[m[1]] {
			t.Errorf("decisions/dependencies.md lists %s for %s, which does not require it directly", m[1], file)
		}
		delete(required, m[1])
	}
	for path := range required {
		t.Errorf("%s requires %s, which has no row in its section of decisions/dependencies.md", file, path)
	}
}

// TestModulesRequireTheSameVersions checks that the e2e module requires the same library versions as the main module. The e2e tests
// then exercise the versions that we release, and no library is compiled twice.
func TestModulesRequireTheSameVersions(t *testing.T) {
	versions := make(map[string]string)
	for _, r := range readGoMod(t, "../go.mod").Require {
		versions[r.Path] = r.Version
	}
	for _, r := range readGoMod(t, "../e2e/go.mod").Require {
		if want, ok := versions[r.Path]; ok && r.Version != want {
			t.Errorf("e2e/go.mod requires %s %s, and go.mod requires %s; run make tidy", r.Path, r.Version, want)
		}
	}
}

func TestRootModuleHasNoReplacementsOrTools(t *testing.T) {
	mod := readGoMod(t, "../go.mod")
	if len(mod.Replace) > 0 {
		t.Errorf("go.mod replaces %v, which breaks go install", mod.Replace)
	}
	if len(mod.Tool) > 0 {
		t.Errorf("go.mod lists the tools %v, whose requirements importers would inherit; list them in e2e/go.mod", mod.Tool)
	}
}

// TestTidyAlignsTheModules checks that make tidy completes an update of a shared library in only one module, such as Dependabot proposes.
func TestTidyAlignsTheModules(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip(err)
	}
	for _, updated := range []string{"go.mod", "e2e/go.mod"} {
		t.Run(updated, func(t *testing.T) {
			dir := t.TempDir()
			err := os.CopyFS(dir, fstest.MapFS{
				"Makefile":            {Data: []byte(read(t, "../Makefile"))},
				"e2e/scripts/tidy.sh": {Data: []byte(read(t, "../e2e/scripts/tidy.sh")), Mode: 0o755},
				"lib/go.mod":          {Data: []byte("module example.com/lib\ngo 1.26\n")},
				"lib/lib.go":          {Data: []byte("package lib")},
				"root.go":             {Data: []byte(`package root; import _ "example.com/lib"`)},
				"e2e/e2e.go":          {Data: []byte(`package e2e; import _ "example.com/root"`)},
				"go.mod": {Data: []byte(`module example.com/root
					go 1.26
					require example.com/lib v1.0.0
					replace example.com/lib => ./lib`)},
				"e2e/go.mod": {Data: []byte(`module example.com/root/e2e
					go 1.26
					require example.com/root v0.0.0
					require example.com/lib v1.0.0 // indirect
					replace example.com/root => ../
					replace example.com/lib => ../lib`)},
			})
			if err != nil {
				t.Fatal(err)
			}
			for _, command := range []string{"go mod edit -require example.com/lib@v1.1.0 " + updated, "make tidy", "go list -C e2e -deps"} {
				cmd := exec.Command("sh", "-c", command)
				cmd.Dir = dir
				cmd.Env = append(cmd.Environ(), "GOPROXY=off", "GOWORK=off")
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("%s: %v\n%s", command, err, out)
				}
			}
			for _, file := range []string{"go.mod", "e2e/go.mod"} {
				if got := read(t, filepath.Join(dir, file)); !strings.Contains(got, "example.com/lib v1.1.0") {
					t.Errorf("got this %s, want it to require example.com/lib v1.1.0:\n%s", file, got)
				}
			}
		})
	}
}

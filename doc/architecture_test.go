package doc

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/signpost-index/signpost"

// packageRow is a row of the package table in engineers/packages.md.
type packageRow struct {
	may      []string // patterns for the packages of this module that the package may import
	reserved []string // restricted libraries that the package may import; packages whose rows do not list them may not
}

// readPackageTable returns the rows of the package table by package.
func readPackageTable(t *testing.T) map[string]packageRow {
	t.Helper()
	f, err := os.Open("engineers/packages.md")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	table := make(map[string]packageRow)
	inTable := false
	for s := bufio.NewScanner(f); s.Scan(); {
		cells := strings.Split(s.Text(), "|")
		if len(cells) != 6 {
			inTable = false
			continue
		}
		name := strings.Trim(strings.TrimSpace(cells[1]), "`")
		if name == "package" {
			inTable = true
			continue
		}
		if !inTable || strings.HasPrefix(name, "--") {
			continue
		}
		table[name] = packageRow{may: words(cells[3]), reserved: words(cells[4])}
	}
	if len(table) < 10 {
		t.Fatalf("engineers/packages.md: found %d packages, the table has moved", len(table))
	}
	return table
}

func words(cell string) []string {
	return slices.DeleteFunc(strings.Fields(cell), func(w string) bool { return w == "–" })
}

type goPackage struct {
	ImportPath                         string
	Imports, TestImports, XTestImports []string
}

// listPackages returns the packages of the module in dir.
func listPackages(t *testing.T, dir string) []goPackage {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Imports,TestImports,XTestImports", "./...")
	cmd.Dir = dir
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var pkgs []goPackage
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p goPackage
		err := dec.Decode(&p)
		if errors.Is(err, io.EOF) {
			return pkgs
		}
		if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
}

func TestPackageTableMatchesImports(t *testing.T) {
	table := readPackageTable(t)
	seen := make(map[string]bool)
	for _, p := range slices.Concat(listPackages(t, ".."), listPackages(t, "../e2e")) {
		name := cmp.Or(strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/"), ".")
		r, ok := table[name]
		if !ok {
			t.Errorf("package %s is not in the table", name)
			continue
		}
		seen[name] = true
		checkImports(t, name, r, p)
		checkReserved(t, table, name, p)
	}
	for name := range table {
		if !seen[name] {
			t.Errorf("the table has %s, the module does not", name)
		}
	}
}

// checkImports compares a package's imports with the table. For e2e, which has only tests, the test imports count too.
func checkImports(t *testing.T, name string, r packageRow, p goPackage) {
	imports := p.Imports
	if name == "e2e" {
		imports = append(append(imports, p.TestImports...), p.XTestImports...)
	}
	for _, imp := range imports {
		ours, ok := strings.CutPrefix(imp, module+"/")
		if !ok || ours == name || ours == "internal/advice" {
			continue
		}
		if !slices.ContainsFunc(r.may, func(pattern string) bool { return pathMatch(pattern, ours) }) {
			t.Errorf("%s imports %s, which the table does not permit", name, ours)
		}
	}
}

// checkReserved checks that a package imports a restricted library only if the last column of the package's row lists that library.
func checkReserved(t *testing.T, table map[string]packageRow, name string, p goPackage) {
	for owner, r := range table {
		for _, what := range r.reserved {
			for _, imp := range p.Imports {
				if touches(imp, what) && !slices.Contains(table[name].reserved, what) {
					t.Errorf("%s imports %s, which the table reserves for packages such as %s", name, imp, owner)
				}
			}
		}
	}
}

// touches reports whether the import path imp contains the given sequence of complete path elements. For example, "a/b/c" contains "b/c",
// but "a/bb/c" does not.
func touches(imp, what string) bool {
	return strings.Contains("/"+imp+"/", "/"+what+"/")
}

func pathMatch(pattern, name string) bool {
	ok, err := path.Match(pattern, name)
	return err == nil && ok
}

// TestInternalLayers checks that only three directories of the top-level internal directory depend on api: cluster, coverage and
// service. The other internal packages may import neither api nor those three.
func TestInternalLayers(t *testing.T) {
	isUpper := func(importPath string) bool {
		upper := []string{"api", "internal/cluster", "internal/coverage", "internal/serve", "internal/service"}
		return slices.ContainsFunc(upper, func(dir string) bool {
			return strings.HasPrefix(importPath+"/", module+"/"+dir+"/")
		})
	}
	for _, p := range listPackages(t, "../internal") {
		for _, imp := range p.Imports {
			if !isUpper(p.ImportPath) && isUpper(imp) {
				t.Errorf("%s imports %s, so it belongs in internal/cluster, internal/coverage or internal/service", p.ImportPath, imp)
			}
		}
	}
}

// TestTopLevelIsFixed checks that nothing is added to the root of the repository by accident.
func TestTopLevelIsFixed(t *testing.T) {
	out, err := exec.Command("git", "-C", "..", "ls-files").Output()
	if err != nil {
		t.Skipf("only a git checkout tells which files are tracked: %v", err)
	}
	fixed := strings.Fields("cmd indexer assigner ingest store announce api internal e2e doc doc.go go.mod go.sum LICENSE README.md Makefile")
	for _, file := range strings.Fields(string(out)) {
		top, _, _ := strings.Cut(file, "/")
		if !strings.HasPrefix(top, ".") && !slices.Contains(fixed, top) {
			t.Errorf("%s does not belong at the top level", file)
		}
	}
}

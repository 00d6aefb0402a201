package repository

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/signpost-index/signpost"

// importRules holds the two tables of engineers/packages.md. Packages of this module are named by their directories.
type importRules struct {
	layers     map[string]layer    // by directory
	restricted map[string][]string // for each restricted import, the directories that may use it
}

type layer struct {
	name  string
	depth int // 0 for the top layer
}

func readImportRules(t *testing.T) importRules {
	t.Helper()
	page := read(t, "engineers/packages.md")
	rules := importRules{layers: make(map[string]layer), restricted: make(map[string][]string)}
	for depth, row := range tableRows(t, page, "Layers") {
		for _, dir := range strings.Fields(row[1]) {
			rules.layers[dir] = layer{name: strings.TrimSpace(row[0]), depth: depth}
		}
	}
	for _, row := range tableRows(t, page, "Restricted imports") {
		for _, path := range strings.Fields(row[0]) {
			rules.restricted[path] = strings.Fields(row[1])
		}
	}
	return rules
}

// tableRows returns the cells of the table in the section with the given title, without the table's header and without backquotes.
func tableRows(t *testing.T, page, title string) [][]string {
	t.Helper()
	_, section, _ := strings.Cut(page, "\n## "+title+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var rows [][]string
	for line := range strings.Lines(strings.ReplaceAll(section, "`", "")) {
		if cells, ok := strings.CutPrefix(line, "|"); ok {
			rows = append(rows, strings.Split(cells, "|"))
		}
	}
	if len(rows) < 3 {
		t.Fatalf("found no table below the heading %q", title)
	}
	return rows[2:]
}

// within reports whether path is dir, or is below it.
func within(path, dir string) bool {
	return strings.HasPrefix(path+"/", dir+"/")
}

// listedDir returns the innermost directory of the table of layers that contains the package. It returns "" for a library.
func (r importRules) listedDir(pkg string) string {
	innermost := ""
	for dir := range r.layers {
		if within(pkg, dir) && len(dir) > len(innermost) {
			innermost = dir
		}
	}
	return innermost
}

// check returns an error if pkg must not import the package imported.
func (r importRules) check(pkg, imported string) error {
	fromDir, toDir := r.listedDir(pkg), r.listedDir(imported)
	from, to := r.layers[fromDir], r.layers[toDir]
	switch {
	case fromDir == "":
		return fmt.Errorf("%s is in no layer", pkg)
	case from.name == "tests":
		return nil
	case toDir != "" && to.depth < from.depth:
		return fmt.Errorf("%s, in the layer %q, imports %s from the higher layer %q", pkg, from.name, imported, to.name)
	case from.name == "daemons" && to == from && toDir != fromDir:
		return fmt.Errorf("%s imports %s, which belongs to another daemon", pkg, imported)
	}
	for path, allowed := range r.restricted {
		applies := toDir == path || (toDir == "" && within(imported, path))
		if applies && !slices.ContainsFunc(allowed, func(dir string) bool { return within(pkg, dir) }) {
			return fmt.Errorf("%s imports %s, which is allowed only in %v", pkg, imported, allowed)
		}
	}
	return nil
}

type goPackage struct {
	ImportPath, Name, Doc string
	Imports               []string
}

// listPackages returns the packages of the module in dir.
func listPackages(t *testing.T, dir string) []goPackage {
	t.Helper()
	out, err := exec.Command("go", "list", "-C", dir, "-json=ImportPath,Name,Doc,Imports", "./...").Output()
	if err != nil {
		t.Fatalf("go list in %s: %v", dir, err)
	}
	var pkgs []goPackage
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p goPackage
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
	return pkgs
}

func TestImportsFollowTheRules(t *testing.T) {
	rules := readImportRules(t)
	for _, p := range listPackages(t, "..") {
		for _, imported := range p.Imports {
			if err := rules.check(strings.TrimPrefix(p.ImportPath, module+"/"), strings.TrimPrefix(imported, module+"/")); err != nil {
				t.Errorf("%v; see doc/engineers/packages.md", err)
			}
		}
	}
}

func TestImportRulesCoverNewPackages(t *testing.T) {
	rules := readImportRules(t)
	for _, c := range []struct {
		pkg, imported string
		allowed       bool
	}{
		{"indexer/internal/new", "internal/cluster/new", true},
		{"indexer", "indexer/internal/new", true},
		{"api/new", "internal/content/keyset", true},
		{"api/new", "store", false},
		{"api/new", "api/frontend", false},
		{"api/new", "github.com/cockroachdb/pebble/v2/vfs", false},
		{"assigner/internal/new", "indexer", false},
		{"store/internal/new", "api/admin", false},
		{"internal/base/new", "internal/cluster/fetch", false},
		{"cmd/signpost", "internal/testutil/new", false},
		{"new", "fmt", false},
	} {
		if err := rules.check(c.pkg, c.imported); (err == nil) != c.allowed {
			t.Errorf("%s imports %s: got the error %v, want allowed = %t", c.pkg, c.imported, err, c.allowed)
		}
	}
}

// TestPlacementComparesOnlyNumbers checks that the planner, the drains and the frontend's coverage cannot learn about advertisements.
func TestPlacementComparesOnlyNumbers(t *testing.T) {
	allowed := map[string][]string{
		module + "/internal/replicas/placement": {module + "/internal/content/segment", "github.com/libp2p/go-libp2p/core/peer"},
		module + "/internal/content/segment":    nil,
		module + "/assigner/internal/plan": {
			module + "/internal/replicas/placement", module + "/internal/content/segment", "github.com/libp2p/go-libp2p/core/peer",
		},
	}
	for _, p := range listPackages(t, "..") {
		libraries, isRestricted := allowed[p.ImportPath]
		delete(allowed, p.ImportPath)
		for _, imported := range p.Imports {
			isStandard := !strings.Contains(imported, ".")
			if isRestricted && !isStandard && !slices.Contains(libraries, imported) {
				t.Errorf("%s imports %s; see doc/engineers/packages.md", p.ImportPath, imported)
			}
		}
	}
	for missing := range allowed {
		t.Errorf("%s does not exist", missing)
	}
}

// TestOnlyForeignMembersAreComparedByCheckpoint checks the code that decides on placement, drains and coverage, but shares a package or a
// type with code that knows advertisements. Only the planner's adapter for foreign members may look at their progress in a chain.
func TestOnlyForeignMembersAreComparedByCheckpoint(t *testing.T) {
	const adapter = "../assigner/internal/plan/foreign.go"
	chainFields := []string{"Chain", "Mark", "Height", "Checkpoint", "Continued"}
	for _, pattern := range []string{
		"assigner/internal/plan/*.go", "assigner/internal/pool/leaving.go", "assigner/internal/pool/orders.go",
		"assigner/internal/pool/progress.go", "assigner/internal/pool/waits.go", "assigner/internal/pool/workload.go",
		"internal/replicas/holdings/*.go", "api/internal/fanout/internal/tracker/*.go",
	} {
		files, err := filepath.Glob("../" + pattern)
		if err != nil || len(files) == 0 {
			t.Errorf("%s: got no files and the error %v", pattern, err)
		}
		for _, file := range files {
			if file == adapter || strings.HasSuffix(file, "_test.go") {
				continue
			}
			positions := token.NewFileSet()
			syntax, err := parser.ParseFile(positions, file, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(syntax) {
				if s, ok := node.(*ast.SelectorExpr); ok && slices.Contains(chainFields, s.Sel.Name) {
					t.Errorf("%s uses %s; see doc/engineers/packages.md", positions.Position(s.Pos()), s.Sel.Name)
				}
			}
		}
	}
}

func TestPackagesHaveDocComments(t *testing.T) {
	for _, p := range slices.Concat(listPackages(t, ".."), listPackages(t, "../e2e")) {
		switch {
		case p.Doc == "":
			t.Errorf("%s has no doc comment", p.ImportPath)
		case p.Name != "main" && !strings.HasPrefix(p.Doc, "Package "+p.Name+" "):
			t.Errorf("the doc comment of %s starts with %q, want \"Package %s\"", p.ImportPath, p.Doc, p.Name)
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

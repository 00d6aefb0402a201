// Longtests prints the arguments for go test that select the tests that `go test -race -short` does not run in full.
// `make test` runs them in a second pass, without those two flags, and so avoids running all other tests twice.
//
// A test is selected if it uses testing.Short, race.SkipSequential or race.Enabled, either directly or through other
// declarations of its package. All tests of a package are selected if TestMain or an init function does so, or if the race
// detector changes which of its files are built. Declarations are matched by name only, so the selection may include too many tests.
//
// Run it in the root of the module.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"log"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// markers are the expressions with which a test skips or shortens itself under -race -short.
var markers = []string{"testing.Short", "race.SkipSequential", "race.Enabled"}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func main() {
	args, err := arguments(os.DirFS("."))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(strings.Join(args, " "))
}

// arguments returns the -run flag and the packages for the module in the root of module.
func arguments(module fs.FS) ([]string, error) {
	var tests, packages []string
	err := fs.WalkDir(module, ".", func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if dir != "." && !inModule(module, dir) {
			return fs.SkipDir
		}
		selected, err := selectTests(module, dir)
		if len(selected) > 0 {
			tests = append(tests, selected...)
			packages = append(packages, "./"+dir)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(tests) == 0 {
		return nil, errors.New("no tests found; run longtests in the root of the module")
	}
	slices.Sort(tests)
	slices.Reverse(packages) // The store's tests take longest, so they start first.
	return append([]string{"-run=^(" + strings.Join(slices.Compact(tests), "|") + ")$"}, packages...), nil
}

// inModule reports whether the pattern ./... includes dir, provided that it includes dir's parent.
func inModule(module fs.FS, dir string) bool {
	name := path.Base(dir)
	if name == "testdata" || strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") {
		return false
	}
	_, err := fs.Stat(module, path.Join(dir, "go.mod"))
	return err != nil
}

// selectTests returns the names of the selected tests of the package in dir.
func selectTests(module fs.FS, dir string) ([]string, error) {
	names, err := fs.Glob(module, path.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	users := make(map[string][]string) // for each name or marker, the top-level declarations that use it
	tests := make(map[string]bool)
	all := false
	for _, name := range names {
		source, err := fs.ReadFile(module, name)
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		all = all || hasRaceConstraint(file)
		if !strings.HasSuffix(name, "_test.go") {
			// Tests of other packages could use such a marker without being selected.
			if usesMarker(file) && !strings.HasPrefix(name, "internal/testutil/slowtest/") {
				return nil, fmt.Errorf("%s: only test files may use %s", name, strings.Join(markers, ", "))
			}
			continue
		}
		for _, decl := range file.Decls {
			declared := declaredNames(decl)
			for used := range usedNames(decl) {
				users[used] = append(users[used], declared...)
			}
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name != "TestMain" && testName.MatchString(f.Name.Name) {
				tests[f.Name.Name] = true
			}
		}
	}
	affected := make(map[string]bool)
	for queue := slices.Clone(markers); len(queue) > 0; queue = queue[1:] {
		if name := queue[0]; !affected[name] {
			affected[name] = true
			queue = append(queue, users[name]...)
		}
	}
	if !all && !affected["TestMain"] && !affected["init"] {
		maps.DeleteFunc(tests, func(name string, _ bool) bool { return !affected[name] })
	}
	return slices.Collect(maps.Keys(tests)), nil
}

// hasRaceConstraint reports whether the build constraint of file mentions the race detector.
func hasRaceConstraint(file *ast.File) bool {
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if constraint.IsGoBuild(comment.Text) && strings.Contains(comment.Text, "race") {
				return true
			}
		}
	}
	return false
}

func usesMarker(file *ast.File) bool {
	used := usedNames(file)
	return slices.ContainsFunc(markers, func(marker string) bool { return used[marker] })
}

// declaredNames returns the names of the functions, methods, variables and constants that decl declares.
func declaredNames(decl ast.Decl) []string {
	var names []string
	switch decl := decl.(type) {
	case *ast.FuncDecl:
		names = append(names, decl.Name.Name)
	case *ast.GenDecl:
		for _, spec := range decl.Specs {
			if value, ok := spec.(*ast.ValueSpec); ok {
				for _, name := range value.Names {
					names = append(names, name.Name)
				}
			}
		}
	}
	return names
}

// usedNames returns the identifiers and selector expressions that occur in node.
func usedNames(node ast.Node) map[string]bool {
	used := make(map[string]bool)
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			used[n.Name] = true
		case *ast.SelectorExpr:
			used[types.ExprString(n)] = true
		}
		return true
	})
	return used
}

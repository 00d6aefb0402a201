// Command longtests prints the arguments with which go test runs those unit tests of a module that have a long form. `make unit-long` uses
// it, so that CI does not repeat the tests that -short does not affect.
//
// Usage:
//
//	longtests DIR
//
// A test has a long form if it refers to testing.Short or to package slowtest, directly or through the other test code of its package.
// Declarations are matched by name, which can select too many tests, but never too few.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// slowtestDir has the only code outside test files that may depend on -short.
const slowtestDir = "internal/testutil/slowtest"

var (
	// shortIdents are the identifiers through which code can depend on -short.
	shortIdents = []string{"Short", "slowtest"}
	usesShort   = regexp.MustCompile(`\btesting\.Short\b|\bslowtest\.`)
	testName    = regexp.MustCompile(`^(Test|Fuzz|Example)`)
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: longtests DIR")
	}
	args, err := arguments(os.DirFS(os.Args[1]))
	if err != nil {
		log.Fatalf("longtests: %v", err)
	}
	fmt.Println(strings.Join(args, " "))
}

// arguments returns the flag -run and the packages that select the long tests of a module.
func arguments(module fs.FS) ([]string, error) {
	packages, err := readPackages(module)
	if err != nil {
		return nil, err
	}
	var tests, dirs []string
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		if long := packages[dir].longTests(); len(long) > 0 {
			tests = append(tests, long...)
			dirs = append(dirs, "./"+dir)
		}
	}
	if len(tests) == 0 {
		return nil, errors.New("no test has a long form")
	}
	slices.Sort(tests)
	return append([]string{"-run", "^(" + strings.Join(slices.Compact(tests), "|") + ")$"}, dirs...), nil
}

// readPackages parses the test files of a module, and returns their references by directory.
func readPackages(module fs.FS) (map[string]references, error) {
	packages := make(map[string]references)
	err := fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && isExcluded(module, name) {
			return fs.SkipDir
		}
		if entry.IsDir() || path.Ext(name) != ".go" {
			return nil
		}
		text, err := fs.ReadFile(module, name)
		if err != nil {
			return err
		}
		if !strings.HasSuffix(name, "_test.go") {
			if usesShort.Match(text) {
				return fmt.Errorf("%s depends on -short, but is not a test file; let its callers pass the size", name)
			}
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		if packages[dir] == nil {
			packages[dir] = make(references)
		}
		packages[dir].add(file)
		return nil
	})
	return packages, err
}

// isExcluded reports whether a directory is slowtestDir, or has no packages of the module.
func isExcluded(module fs.FS, dir string) bool {
	if dir == slowtestDir || dir == "bin" || path.Base(dir) == "testdata" || strings.HasPrefix(path.Base(dir), ".") {
		return true
	}
	_, err := fs.Stat(module, path.Join(dir, "go.mod"))
	return err == nil
}

// references maps the name of each function, method and variable in a package's test files to the identifiers that it mentions.
type references map[string][]string

func (r references) add(file *ast.File) {
	for _, decl := range file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			r.addNode(decl.Name.Name, decl)
		case *ast.GenDecl:
			for _, spec := range decl.Specs {
				if value, ok := spec.(*ast.ValueSpec); ok {
					for _, name := range value.Names {
						r.addNode(name.Name, value)
					}
				}
			}
		}
	}
}

func (r references) addNode(name string, node ast.Node) {
	for child := range ast.Preorder(node) {
		if ident, ok := child.(*ast.Ident); ok {
			r[name] = append(r[name], ident.Name)
		}
	}
}

// longTests returns the names of the tests that can depend on -short.
func (r references) longTests() (tests []string) {
	affected := make(map[string]bool)
	for queue := slices.Clone(shortIdents); len(queue) > 0; queue = queue[1:] {
		for name, mentioned := range r {
			if !affected[name] && slices.Contains(mentioned, queue[0]) {
				affected[name] = true
				queue = append(queue, name)
			}
		}
	}
	affectsAll := affected["TestMain"] || affected["init"]
	for name := range r {
		if testName.MatchString(name) && name != "TestMain" && (affectsAll || affected[name]) {
			tests = append(tests, name)
		}
	}
	return tests
}

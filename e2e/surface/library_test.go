package surface

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"
	"golang.org/x/tools/go/packages"

	"github.com/signpost-index/signpost/internal/testutil/surfacetest"
)

// TestLibraryIsTheDocumentedOne checks that the API without an exclusion is the one that doc/reference/go.md describes, and that a
// program can use all of it without an excluded or internal type.
func TestLibraryIsTheDocumentedOne(t *testing.T) {
	for _, problem := range newLibrary(loadGo(t)).compare(libraryPage(t)) {
		t.Error(problem)
	}
}

func libraryPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../doc/reference/go.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// newDetails returns the exports that are neither in the recorded API nor part of the library that a page describes.
func newDetails(src *goSource, recorded []string, page string) (lines []string) {
	lib := newLibrary(src)
	lib.compare(page)
	inLibrary := make(map[token.Pos]bool)
	for obj := range lib.reached {
		inLibrary[obj.Pos()] = true
	}
	for _, obj := range lib.names {
		inLibrary[obj.Pos()] = true
	}
	s := surfaceOf(src, recorded)
	for i, p := range s.now {
		isRecorded := func(line string) bool { return strings.TrimSuffix(line, surfacetest.DeprecatedMark) == p.Line }
		if !inLibrary[s.positions[i]] && !slices.ContainsFunc(recorded, isRecorded) {
			lines = append(lines, p.Line)
		}
	}
	return lines
}

// TestExamplesUseOnlyTheLibrary checks the examples of all supported packages.
func TestExamplesUseOnlyTheLibrary(t *testing.T) {
	lib := newLibrary(loadGo(t))
	imported := make(importedPackages)
	packages.Visit(lib.pkgs, nil, func(p *packages.Package) { imported[p.PkgPath] = p.Types })
	for _, p := range lib.pkgs {
		file, err := parser.ParseFile(p.Fset, filepath.Join(p.Dir, "example_test.go"), nil, 0)
		if errors.Is(err, fs.ErrNotExist) || !lib.supported[p.Types] {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		// Errors are expected, because the packages that only tests import are not loaded. The names of this module still resolve.
		config := types.Config{Importer: imported, Error: func(error) {}}
		info := &types.Info{Uses: make(map[*ast.Ident]types.Object)}
		_, _ = config.Check("example", p.Fset, []*ast.File{file}, info)
		for use, obj := range info.Uses {
			if lib.ours(obj.Pkg()) && (!lib.supported[obj.Pkg()] || !lib.offers(obj)) {
				t.Errorf("%s: %s is not part of the library", p.Fset.Position(use.Pos()), lib.label(obj))
			}
		}
	}
}

// importedPackages is a types.Importer for packages that are already loaded.
type importedPackages map[string]*types.Package

func (all importedPackages) Import(path string) (*types.Package, error) {
	if p := all[path]; p != nil {
		return p, nil
	}
	return nil, fs.ErrNotExist
}

func TestLibraryCheckReportsEachMismatch(t *testing.T) {
	dir := t.TempDir()
	err := txtar.Write(txtar.Parse([]byte(`
-- go.mod --
module example.com/m
-- old/old.go --
// This is an implementation detail of Signpost.
package old
type Aliased int
type Hidden int
-- p/p.go --
package p
import (
	"example.com/m/old"
)
type Alias = old.Aliased
type Client struct {
	Alias Alias
	Hidden map[string][]*old.Hidden
	// Deprecated: use Alias.
	Former Former
}
// Deprecated: use Alias.
type Former int
type Unreachable int
func Open() *Client { return nil }
func Unlisted() {}
func (*Client) Each(func(Former)) {}
`)), dir)
	if err != nil {
		t.Fatal(err)
	}
	src, err := readGo(dir)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"go.md lists p.Former, which is missing or excluded",
		"p.Each needs the excluded or internal type p.Former",
		"p.Hidden needs the excluded or internal type old.Hidden",
		"p.Unlisted is not excluded, and no entry point in go.md leads to it",
		"p.Unreachable is not excluded, and no entry point in go.md leads to it",
	}
	if diff := cmp.Diff(want, newLibrary(src).compare("| `p` | test | `Open`, `Former` |")); diff != "" {
		t.Errorf("problems (-want +got):\n%s", diff)
	}
	recorded := []string{"pkg p, type Client struct, Former Former //deprecated", "pkg p, type Former int"}
	if diff := cmp.Diff([]string{"pkg old, type Hidden int"}, newDetails(src, recorded, "| `p` | test | `Open` |")); diff != "" {
		t.Errorf("new exports outside the library (-want +got):\n%s", diff)
	}
}

// library is the public API of a module, without the packages and names that are deprecated or are implementation details.
type library struct {
	*goSource
	supported map[*types.Package]bool
	names     map[string]types.Object // the package-level names, by label
	nameable  map[types.Object]bool   // the definitions of those names

	reached  map[types.Object]bool // the definitions that visit has seen
	problems []string
}

func newLibrary(src *goSource) *library {
	lib := &library{
		goSource:  src,
		supported: make(map[*types.Package]bool),
		names:     make(map[string]types.Object),
		nameable:  make(map[types.Object]bool),
		reached:   make(map[types.Object]bool),
	}
	for _, p := range src.pkgs {
		if !src.public(p.Types) || slices.ContainsFunc(p.Syntax, func(f *ast.File) bool { return isExclusion(f.Doc.Text()) }) {
			continue
		}
		lib.supported[p.Types] = true
		for _, name := range p.Types.Scope().Names() {
			if obj := p.Types.Scope().Lookup(name); lib.offers(obj) {
				lib.names[lib.label(obj)] = obj
				lib.nameable[definitionOf(obj)] = true
			}
		}
	}
	return lib
}

// isExclusion reports whether a doc comment excludes its subject from the library.
func isExclusion(doc string) bool {
	return strings.Contains("\n"+doc, "\nDeprecated: ") || strings.Contains(doc, surfacetest.DetailNotice)
}

// definitionOf returns the defined type that an alias denotes. For other objects, it returns obj itself.
func definitionOf(obj types.Object) types.Object {
	_, isType := obj.(*types.TypeName)
	if named, ok := types.Unalias(obj.Type()).(*types.Named); ok && isType {
		return named.Obj()
	}
	return obj
}

// offers reports whether a name is exported, and has no exclusion of its own.
func (lib *library) offers(obj types.Object) bool {
	return obj.Exported() && !isExclusion(lib.docs[obj.Pos()])
}

func (lib *library) label(obj types.Object) string { return lib.relative(obj.Pkg()) + "." + obj.Name() }

func (lib *library) report(format string, args ...any) {
	lib.problems = append(lib.problems, fmt.Sprintf(format, args...))
}

// libraryRow matches the package and the entry points in a row of the table in go.md.
var libraryRow = regexp.MustCompile("(?m)^\\| `(\\S+)` \\|.*\\| `(.*)` \\|$")

// compare returns the sorted differences between the library and the text of go.md.
func (lib *library) compare(page string) []string {
	listed := make(map[string]bool)
	for _, row := range libraryRow.FindAllStringSubmatch(page, -1) {
		listed[row[1]] = true
		for name := range strings.SplitSeq(row[2], "`, `") {
			if obj := lib.names[row[1]+"."+name]; obj != nil {
				lib.visit(obj)
			} else {
				lib.report("go.md lists %s.%s, which is missing or excluded", row[1], name)
			}
		}
	}
	for _, obj := range lib.names {
		switch obj.(type) {
		case *types.Const, *types.Var:
			if listed[lib.relative(obj.Pkg())] {
				lib.visit(obj)
			}
		}
	}
	for label, obj := range lib.names {
		if !lib.reached[definitionOf(obj)] {
			lib.report("%s is not excluded, and no entry point in go.md leads to it", label)
		}
	}
	slices.Sort(lib.problems)
	return slices.Compact(lib.problems)
}

// visit follows a name to all types of the module that its users can encounter.
func (lib *library) visit(obj types.Object) {
	obj = definitionOf(obj)
	if lib.reached[obj] || !lib.offers(obj) {
		return
	}
	lib.reached[obj] = true
	if _, isType := obj.(*types.TypeName); !isType {
		lib.visitType(obj, obj.Type())
		return
	}
	lib.visitType(obj, obj.Type().Underlying())
	for method := range types.NewMethodSet(types.NewPointer(obj.Type())).Methods() {
		lib.visit(method.Obj())
	}
}

// visitType follows a type that occurs in the declaration of user.
func (lib *library) visitType(user types.Object, t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for arg := range t.TypeArgs().Types() {
			lib.visitType(user, arg)
		}
		if lib.nameable[t.Obj()] {
			lib.visit(t.Obj())
		} else if lib.ours(t.Obj().Pkg()) {
			lib.report("%s needs the excluded or internal type %s", lib.label(user), lib.label(t.Obj()))
		}
	case *types.Struct:
		for field := range t.Fields() {
			lib.visit(field)
		}
	case *types.Interface:
		for method := range t.Methods() {
			lib.visit(method)
		}
	case *types.Signature:
		lib.visitType(user, t.Params())
		lib.visitType(user, t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			lib.visitType(user, v.Type())
		}
	case *types.Map:
		lib.visitType(user, t.Key())
		lib.visitType(user, t.Elem())
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		lib.visitType(user, t.Elem())
	}
}

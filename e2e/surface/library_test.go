package surface

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/signpost-index/signpost/internal/testutil/golden"
)

// detailNotice in a doc comment excludes a name from the library.
const detailNotice = "This is an implementation detail of Signpost."

// libraryRow matches the package and the entry points in a row of the table in go.md.
var libraryRow = regexp.MustCompile("(?m)^\\| `(\\S+)` \\|.*\\| `(.*)` \\|$")

// TestLibrary lists what doc/reference/go.md offers: its entry points, the types that they lead to, and the constants and errors of their
// packages. A line that disappears from the list can break a program that follows the docs.
func TestLibrary(t *testing.T) {
	page, err := os.ReadFile("../../doc/reference/go.md")
	if err != nil {
		t.Fatal(err)
	}
	product := loadProduct(t)
	lib := library{excluded: excludedNames(product), seen: make(map[types.Object]bool), lines: make(map[string]bool)}
	for _, row := range libraryRow.FindAllStringSubmatch(string(page), -1) {
		i := slices.IndexFunc(product, func(p *packages.Package) bool { return p.PkgPath == module+row[1] })
		if i < 0 {
			t.Fatalf("go.md lists the package %s, which does not exist", row[1])
		}
		scope := product[i].Types.Scope()
		for name := range strings.SplitSeq(row[2], "`, `") {
			obj := scope.Lookup(name)
			if obj == nil || lib.excluded[obj.Pos()] {
				t.Fatalf("go.md lists %s.%s, which is missing or excluded", row[1], name)
			}
			lib.add(obj.Pkg().Name(), obj)
		}
		for _, name := range scope.Names() {
			switch obj := scope.Lookup(name); obj.(type) {
			case *types.Const, *types.Var:
				lib.add(obj.Pkg().Name(), obj)
			}
		}
	}
	golden.Check(t, "testdata/library.txt", strings.Join(slices.Sorted(maps.Keys(lib.lines)), "\n")+"\n")
}

// excludedNames returns the positions of the names whose doc comment has detailNotice.
func excludedNames(product []*packages.Package) map[token.Pos]bool {
	excluded := make(map[token.Pos]bool)
	exclude := func(doc *ast.CommentGroup, declaration ast.Node) {
		if !strings.Contains(doc.Text(), detailNotice) {
			return
		}
		for node := range ast.Preorder(declaration) {
			excluded[node.Pos()] = true
		}
	}
	for _, p := range product {
		for _, file := range p.Syntax {
			for node := range ast.Preorder(file) {
				switch n := node.(type) {
				case *ast.FuncDecl:
					exclude(n.Doc, n.Name)
				case *ast.Field:
					exclude(n.Doc, n)
				case *ast.GenDecl:
					exclude(n.Doc, n)
				case *ast.TypeSpec:
					exclude(n.Doc, n)
				case *ast.ValueSpec:
					exclude(n.Doc, n)
				}
			}
		}
	}
	return excluded
}

type library struct {
	excluded map[token.Pos]bool
	seen     map[types.Object]bool // the types that are listed
	lines    map[string]bool
}

// add lists a name of a package or a member of a type, and the types of Signpost that occur in its declaration.
func (lib library) add(owner string, obj types.Object) {
	if !obj.Exported() || lib.excluded[obj.Pos()] {
		return
	}
	name := owner + "." + obj.Name()
	if _, isType := obj.(*types.TypeName); !isType {
		lib.lines[name+" "+types.TypeString(obj.Type(), (*types.Package).Name)] = true
		lib.follow(obj.Type())
		return
	}
	if lib.seen[obj] {
		return
	}
	lib.seen[obj] = true
	receiver := types.Type(types.NewPointer(obj.Type()))
	switch t := obj.Type().Underlying().(type) {
	case *types.Struct:
		lib.lines[name+" struct"] = true
		for field := range t.Fields() {
			lib.add(name, field)
		}
	case *types.Interface:
		lib.lines[name+" interface"] = true
		receiver = t
	default:
		lib.lines[name+" "+types.TypeString(t, (*types.Package).Name)] = true
		lib.follow(t)
	}
	for method := range types.NewMethodSet(receiver).Methods() {
		lib.add(name, method.Obj())
	}
}

// follow lists the types of Signpost that occur in t.
func (lib library) follow(t types.Type) {
	switch t := t.(type) {
	case interface {
		Obj() *types.TypeName
		TypeArgs() *types.TypeList
	}: // a defined type or an alias
		for arg := range t.TypeArgs().Types() {
			lib.follow(arg)
		}
		if p := t.Obj().Pkg(); p != nil && strings.HasPrefix(p.Path(), module) {
			lib.add(p.Name(), t.Obj())
		}
	case *types.Signature:
		lib.follow(t.Params())
		lib.follow(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			lib.follow(v.Type())
		}
	case *types.Map:
		lib.follow(t.Key())
		lib.follow(t.Elem())
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		lib.follow(t.Elem())
	}
}

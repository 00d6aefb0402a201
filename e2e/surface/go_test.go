package surface

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/signpost-index/signpost/internal/testutil/surfacetest"
)

// goSource holds the non-test packages of a module.
type goSource struct {
	module string
	pkgs   []*packages.Package
	docs   map[token.Pos]string // doc comments, keyed by the position of the declared name
}

var thisModule = sync.OnceValues(func() (*goSource, error) { return readGo("../..") })

// loadGo reads this module once for all tests.
func loadGo(t *testing.T) *goSource {
	t.Helper()
	src, err := thisModule()
	if err != nil {
		t.Fatal(err)
	}
	return src
}

func readGo(dir string) (*goSource, error) {
	pkgs, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.LoadSyntax | packages.NeedModule}, "./...")
	if err != nil {
		return nil, err
	}
	src := &goSource{module: pkgs[0].Module.Path, pkgs: pkgs, docs: make(map[token.Pos]string)}
	for _, p := range pkgs {
		if len(p.Errors) > 0 {
			return nil, p.Errors[0]
		}
		for _, file := range p.Syntax {
			ast.Inspect(file, src.readDoc)
		}
	}
	return src, nil
}

// readDoc records the doc comments of the names that n declares. A group's comment applies to each of its names,
// after their own comments.
func (s *goSource) readDoc(n ast.Node) bool {
	note := func(doc *ast.CommentGroup, names ...*ast.Ident) {
		for _, name := range names {
			s.docs[name.Pos()] += doc.Text()
		}
	}
	switch n := n.(type) {
	case *ast.FuncDecl:
		note(n.Doc, n.Name)
	case *ast.Field:
		note(n.Doc, n.Names...)
	case *ast.GenDecl:
		for _, spec := range n.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				note(spec.Doc, spec.Name)
				note(n.Doc, spec.Name)
			case *ast.ValueSpec:
				note(spec.Doc, spec.Names...)
				note(n.Doc, spec.Names...)
			}
		}
	}
	return true
}

// TestGoAPIStays checks the Go API that other modules can use against doc/surface/go.txt.
func TestGoAPIStays(t *testing.T) {
	src, recorded := loadGo(t), surfacetest.Read(t, "go.txt")
	if lines := newDetails(src, recorded, libraryPage(t)); len(lines) > 0 {
		t.Fatalf("these new exports are not part of the library; move them below internal/:\n\t%s", strings.Join(lines, "\n\t"))
	}
	surfacetest.Check(t, "go.txt", goPromises(src, recorded))
}

// goPromises lists the exported names of all public packages. The list argument holds the lines of the recorded API. A type that appears in
// those lines keeps its recorded name, regardless of where it is declared now.
func goPromises(src *goSource, list []string) []surfacetest.Promise { return surfaceOf(src, list).now }

func surfaceOf(src *goSource, list []string) *goSurface {
	s := &goSurface{goSource: src, names: make(map[string]typeName)}
	s.nameTypes(list)
	for _, p := range src.pkgs {
		if !s.public(p.Types) {
			continue
		}
		s.pkg = s.relative(p.Types)
		for _, name := range p.Types.Scope().Names() {
			if obj := p.Types.Scope().Lookup(name); obj.Exported() {
				s.object(obj)
			}
		}
	}
	return s
}

// typeName identifies a type by its package path, relative to the module, and its name.
type typeName struct{ pkg, name string }

type goSurface struct {
	*goSource
	names     map[string]typeName // keyed by the result of keyOf
	pkg       string              // the package that is being listed
	now       []surfacetest.Promise
	positions []token.Pos // the declaration of each element of now
}

func (s *goSource) ours(p *types.Package) bool {
	return p != nil && strings.HasPrefix(p.Path()+"/", s.module+"/")
}

func (s *goSource) public(p *types.Package) bool {
	return s.ours(p) && p.Name() != "main" && !slices.Contains(strings.Split(p.Path(), "/"), "internal")
}

func (s *goSource) relative(p *types.Package) string {
	return cmp.Or(strings.TrimPrefix(strings.TrimPrefix(p.Path(), s.module), "/"), ".")
}

var listedType = regexp.MustCompile(`^pkg (\S+), type (\w+)`)

// nameTypes chooses one public name for each type of the module that other modules can refer to. Its first choice is the name that the
// recorded API in list uses for the type's definition. It falls back to the type's own name, and then to an alias.
func (s *goSurface) nameTypes(list []string) {
	described := make(map[typeName]bool)
	for _, line := range list {
		if m := listedType.FindStringSubmatch(line); m != nil && !strings.Contains(line, " = ") {
			described[typeName{m[1], m[2]}] = true
		}
	}
	ranks := make(map[string]int)
	for _, p := range s.pkgs {
		for _, name := range p.Types.Scope().Names() {
			obj, ok := p.Types.Scope().Lookup(name).(*types.TypeName)
			if !ok || !obj.Exported() || !s.public(p.Types) {
				continue
			}
			named, ok := types.Unalias(obj.Type()).(*types.Named)
			if !ok || !s.ours(named.Obj().Pkg()) {
				continue
			}
			called, rank := typeName{s.relative(p.Types), name}, 1
			if described[called] {
				rank = 3
			} else if !obj.IsAlias() {
				rank = 2
			}
			if key := keyOf(named); rank > ranks[key] {
				ranks[key], s.names[key] = rank, called
			}
		}
	}
}

// keyOf returns a key that identifies a type. If all type arguments are type parameters, it returns the key of the generic type.
func keyOf(t *types.Named) string {
	for arg := range t.TypeArgs().Types() {
		if _, open := types.Unalias(arg).(*types.TypeParam); !open {
			return types.TypeString(t, nil)
		}
	}
	return originOf(t)
}

func originOf(t *types.Named) string {
	obj := t.Obj()
	if obj.Pkg() == nil {
		return obj.Name()
	}
	return obj.Pkg().Path() + "." + obj.Name()
}

// add appends a line to the API listing, for the declaration at pos.
func (s *goSurface) add(pos token.Pos, format string, args ...any) {
	p := surfacetest.Promise{Line: "pkg " + s.pkg + ", " + fmt.Sprintf(format, args...)}
	if _, text, found := strings.Cut("\n"+s.docs[pos], "\nDeprecated"); found {
		p.Deprecated, p.Text = true, "Deprecated"+text
	}
	s.now = append(s.now, p)
	s.positions = append(s.positions, pos)
}

func (s *goSurface) object(obj types.Object) {
	switch obj := obj.(type) {
	case *types.Const:
		value := ""
		if obj.Val().Kind() == constant.String {
			value = " = " + obj.Val().ExactString()
		}
		s.add(obj.Pos(), "const %s %s%s", obj.Name(), s.text(obj.Type()), value)
	case *types.Var:
		s.add(obj.Pos(), "var %s %s", obj.Name(), s.text(obj.Type()))
	case *types.Func:
		sig := obj.Signature()
		for param := range sig.Params().Variables() {
			if strings.HasPrefix(param.Type().String(), s.module+"/internal/") {
				return // an internal constructor, whose argument other modules cannot create
			}
		}
		s.add(obj.Pos(), "func %s%s%s", obj.Name(), s.parameters(sig.TypeParams()), s.signature(sig))
	case *types.TypeName:
		s.typeName(obj)
	}
}

// typeName adds a type to the API listing. If obj is the name that nameTypes chose for the type, it lists the fields and methods too.
// Otherwise it lists obj as an alias.
func (s *goSurface) typeName(obj *types.TypeName) {
	named, ok := types.Unalias(obj.Type()).(*types.Named)
	if !ok || s.names[keyOf(named)] != (typeName{s.pkg, obj.Name()}) {
		s.add(obj.Pos(), "type %s = %s", obj.Name(), s.text(obj.Type()))
		return
	}
	head := "type " + obj.Name()
	params := ""
	if keyOf(named) == originOf(named) {
		params = s.parameters(named.Origin().TypeParams())
	}
	switch under := named.Underlying().(type) {
	case *types.Struct:
		s.add(obj.Pos(), "%s%s struct", head, params)
		s.fields(head+" struct, ", under)
	case *types.Interface:
		s.add(obj.Pos(), "%s%s %s", head, params, s.interfaceText(under))
		for m := range under.Methods() {
			if m.Exported() {
				s.add(m.Pos(), "%s interface, %s%s", head, m.Name(), s.signature(m.Signature()))
			}
		}
		return
	default:
		s.add(obj.Pos(), "%s%s %s", head, params, s.text(under))
	}
	s.comparability(obj, named)
	s.methods(obj.Name(), named)
}

// comparability records that programs can use a struct or array with == and as a map key. This needs its own line in the API listing,
// because comparability also depends on unexported fields and on the fields of internal types.
func (s *goSurface) comparability(obj *types.TypeName, t *types.Named) {
	switch t.Underlying().(type) {
	case *types.Struct, *types.Array:
		if types.Comparable(t) {
			s.add(obj.Pos(), "type %s is comparable", obj.Name())
		}
	}
}

// fields lists a struct's own fields, and the fields promoted from embedded types that have no public name.
func (s *goSurface) fields(head string, t *types.Struct) {
	for f := range t.Fields() {
		if f.Embedded() {
			if f.Exported() {
				s.add(f.Pos(), "%sembedded %s", head, s.text(f.Type()))
			}
			if inner, ok := deref(f.Type()).Underlying().(*types.Struct); ok && !s.named(deref(f.Type())) {
				s.fields(strings.TrimSuffix(head, "promoted ")+"promoted ", inner)
			}
		} else if f.Exported() {
			s.add(f.Pos(), "%s%s %s", head, f.Name(), s.text(f.Type()))
		}
	}
}

func deref(t types.Type) types.Type {
	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		return p.Elem()
	}
	return t
}

// named reports whether other modules can refer to t by name.
func (s *goSurface) named(t types.Type) bool {
	n, ok := types.Unalias(t).(*types.Named)
	if !ok || !s.ours(n.Obj().Pkg()) {
		return ok && n.Obj().Exported()
	}
	return s.names[originOf(n)] != typeName{} || s.names[keyOf(n)] != typeName{}
}

// methods lists the method set of t, including promoted methods.
func (s *goSurface) methods(name string, t *types.Named) {
	byValue := types.NewMethodSet(t)
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		f := m.Obj().(*types.Func)
		if !f.Exported() {
			continue
		}
		receiver := "*" + name
		if byValue.Lookup(f.Pkg(), f.Name()) != nil {
			receiver = name
		}
		s.add(f.Pos(), "method (%s) %s%s", receiver, f.Name(), s.signature(m.Type().(*types.Signature)))
	}
}

// text formats a type as it is written in the package being listed. It omits parameter names, and writes type parameters as $0,
// $1 and so on.
func (s *goSurface) text(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		if t.Kind() == types.Uint8 {
			return "byte"
		}
		return types.Typ[t.Kind()].Name()
	case *types.Named:
		return s.nameOf(t)
	case *types.TypeParam:
		return fmt.Sprintf("$%d", t.Index())
	case *types.Pointer:
		return "*" + s.text(t.Elem())
	case *types.Slice:
		return "[]" + s.text(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), s.text(t.Elem()))
	case *types.Map:
		return "map[" + s.text(t.Key()) + "]" + s.text(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + s.text(t.Elem())
	case *types.Signature:
		return "func" + s.signature(t)
	case *types.Interface:
		return s.interfaceText(t)
	case *types.Struct:
		var fields []string
		for f := range t.Fields() {
			fields = append(fields, f.Name()+" "+s.text(f.Type()))
		}
		return "struct { " + strings.Join(fields, "; ") + " }"
	case *types.Union:
		var terms []string
		for term := range t.Terms() {
			tilde := ""
			if term.Tilde() {
				tilde = "~"
			}
			terms = append(terms, tilde+s.text(term.Type()))
		}
		return strings.Join(terms, " | ")
	}
	panic(fmt.Sprintf("type %T", t))
}

func (s *goSurface) nameOf(t *types.Named) string {
	obj := t.Obj()
	called, known := s.names[originOf(t)]
	args := t.TypeArgs()
	if !known && args.Len() > 0 {
		if called, known = s.names[keyOf(t)]; known {
			args = nil // the name already denotes the instantiated type
		}
	}
	text := called.name
	switch {
	case !known && obj.Pkg() == nil:
		text = obj.Name()
	case !known && s.ours(obj.Pkg()):
		called, text = typeName{s.relative(obj.Pkg()), ""}, obj.Name()
	case !known:
		text = obj.Pkg().Name() + majorVersion.FindString(obj.Pkg().Path()) + "." + obj.Name()
	}
	if called.pkg != "" && called.pkg != s.pkg {
		text = called.pkg + "." + text
	}
	var of []string
	for arg := range args.Types() {
		of = append(of, s.text(arg))
	}
	if len(of) > 0 {
		text += "[" + strings.Join(of, ", ") + "]"
	}
	return text
}

// majorVersion matches the major version suffix of another module's path, such as /v2.
var majorVersion = regexp.MustCompile(`/v\d+\b`)

// interfaceText lists an interface's methods on one line, because adding a method breaks its implementations. It omits them if an
// unexported method prevents other modules from implementing the interface.
func (s *goSurface) interfaceText(t *types.Interface) string {
	if t.Empty() {
		return "any"
	}
	var parts []string
	for m := range t.Methods() {
		if !m.Exported() {
			return "interface { unexported methods }"
		}
		parts = append(parts, m.Name())
	}
	slices.Sort(parts)
	if t.IsComparable() && t.IsMethodSet() {
		parts = append(parts, "comparable")
	}
	for e := range t.EmbeddedTypes() {
		if under, ok := e.Underlying().(*types.Interface); !ok || !under.IsMethodSet() {
			parts = append(parts, s.text(e))
		}
	}
	return "interface { " + strings.Join(parts, ", ") + " }"
}

func (s *goSurface) signature(sig *types.Signature) string {
	list := func(vars *types.Tuple) (all []string) {
		for v := range vars.Variables() {
			all = append(all, s.text(v.Type()))
		}
		return all
	}
	params, results := list(sig.Params()), list(sig.Results())
	if sig.Variadic() {
		last := &params[len(params)-1]
		*last = "..." + strings.TrimPrefix(*last, "[]")
	}
	text := "(" + strings.Join(params, ", ") + ")"
	switch len(results) {
	case 0:
		return text
	case 1:
		return text + " " + results[0]
	}
	return text + " (" + strings.Join(results, ", ") + ")"
}

func (s *goSurface) parameters(list *types.TypeParamList) string {
	var all []string
	for p := range list.TypeParams() {
		all = append(all, s.text(p)+" "+s.text(p.Constraint()))
	}
	if len(all) == 0 {
		return ""
	}
	return "[" + strings.Join(all, ", ") + "]"
}

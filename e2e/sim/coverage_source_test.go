package sim

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// This file finds the product's timers in its source. It only parses the files, which is much faster than a type check.

var timeUnits = map[string]time.Duration{
	"Nanosecond": time.Nanosecond, "Microsecond": time.Microsecond, "Millisecond": time.Millisecond,
	"Second": time.Second, "Minute": time.Minute, "Hour": time.Hour,
}

// sourceFile is a parsed file of the product.
type sourceFile struct {
	*ast.File
	dir string // relative to the root of the module
}

// definition is the expression of a constant.
type definition struct {
	file sourceFile
	expr ast.Expr
}

// constants has the definitions of all constants, by directory and name.
type constants map[[2]string]definition

// findTimers returns the declarations below root that contain a constant duration of at least the given length, such as
// "ingest.headLagTimeout". Those include the defaults of flags. A duration within a function has the name of the field to which it
// is assigned, or else that of the function.
func findTimers(root string, shortest time.Duration) ([]string, error) {
	files, err := parseProduct(root)
	known := make(constants)
	for _, file := range files {
		known.add(file)
	}
	found := make(map[string]bool)
	for _, file := range files {
		var search func(name string, n ast.Node)
		search = func(name string, root ast.Node) {
			ast.Inspect(root, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.FuncDecl:
					name = n.Name.Name
				case *ast.ValueSpec:
					for i, value := range n.Values {
						search(n.Names[i].Name, value)
					}
					return false
				case *ast.AssignStmt:
					if field, ok := n.Lhs[0].(*ast.SelectorExpr); ok && len(n.Lhs) == 1 {
						search(field.Sel.Name, n.Rhs[0])
						return false
					}
				case ast.Expr:
					value, isDuration := known.evaluate(file, n)
					if isDuration && !isReference(n) && constant.Compare(value, token.GEQ, constant.MakeInt64(int64(shortest))) {
						found[file.dir+"."+name] = true
					}
					return !isDuration
				}
				return true
			})
		}
		for _, declaration := range file.Decls {
			search("", declaration)
		}
	}
	return slices.Sorted(maps.Keys(found)), err
}

// parseProduct parses the Go files of the root module, without tests and their helpers.
func parseProduct(root string) (files []sourceFile, err error) {
	err = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case entry.IsDir() && (slices.Contains([]string{"e2e", "bin"}, name) || name[0] == '.' || isTestDirectory(entry.Name())):
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, name), nil, parser.SkipObjectResolution)
		if err == nil {
			files = append(files, sourceFile{file, path.Dir(name)})
		}
		return err
	})
	return files, err
}

func isTestDirectory(name string) bool {
	return slices.Contains([]string{"testdata", "testutil", "storetest"}, name)
}

// add records the constants of a file, including those within functions.
func (c constants) add(file sourceFile) {
	ast.Inspect(file.File, func(n ast.Node) bool {
		if declaration, ok := n.(*ast.GenDecl); ok && declaration.Tok == token.CONST {
			for _, spec := range declaration.Specs {
				spec := spec.(*ast.ValueSpec)
				for i, value := range spec.Values {
					c[[2]string{file.dir, spec.Names[i].Name}] = definition{file, value}
				}
			}
		}
		return true
	})
}

// isReference reports whether an expression only names a constant of the product, which is found where it is defined.
func isReference(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.CallExpr:
		return isReference(e.Args[0])
	case *ast.SelectorExpr:
		return timeUnits[e.Sel.Name] == 0
	}
	_, isName := e.(*ast.Ident)
	return isName
}

// evaluate returns the value of a numeric constant expression, or nil, and whether it is a duration.
func (c constants) evaluate(file sourceFile, e ast.Expr) (value constant.Value, isDuration bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if e.Kind == token.INT || e.Kind == token.FLOAT {
			return constant.MakeFromLiteral(e.Value, e.Kind, 0), false
		}
	case *ast.ParenExpr:
		return c.evaluate(file, e.X)
	case *ast.Ident:
		return c.valueOf(file.dir, e.Name)
	case *ast.SelectorExpr:
		if pkg, ok := e.X.(*ast.Ident); ok && pkg.Name == "time" && timeUnits[e.Sel.Name] > 0 {
			return constant.MakeInt64(int64(timeUnits[e.Sel.Name])), true
		} else if ok {
			return c.valueOf(file.importedAs(pkg.Name), e.Sel.Name)
		}
	case *ast.CallExpr:
		if conversion, ok := e.Fun.(*ast.SelectorExpr); ok && conversion.Sel.Name == "Duration" && len(e.Args) == 1 {
			value, _ = c.evaluate(file, e.Args[0])
			return value, value != nil
		}
	case *ast.BinaryExpr:
		x, xIsDuration := c.evaluate(file, e.X)
		y, yIsDuration := c.evaluate(file, e.Y)
		isArithmetic := slices.Contains([]token.Token{token.ADD, token.SUB, token.MUL, token.QUO}, e.Op)
		if x != nil && y != nil && isArithmetic {
			return constant.BinaryOp(x, e.Op, y), xIsDuration || yIsDuration
		}
	}
	return nil, false
}

func (c constants) valueOf(dir, name string) (value constant.Value, isDuration bool) {
	key := [2]string{dir, name}
	d, ok := c[key]
	if !ok {
		return nil, false
	}
	delete(c, key) // a local constant may be defined by another of the same name
	defer func() { c[key] = d }()
	return c.evaluate(d.file, d.expr)
}

// importedAs returns the directory of the product's package that the file knows by the given name, or "".
func (f sourceFile) importedAs(name string) string {
	for _, spec := range f.Imports {
		dir, isProduct := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "github.com/signpost-index/signpost/")
		if isProduct && (spec.Name == nil && path.Base(dir) == name || spec.Name != nil && spec.Name.Name == name) {
			return dir
		}
	}
	return ""
}

func TestTimersAreFoundInAnyForm(t *testing.T) {
	root := t.TempDir()
	for name, source := range map[string]string{
		"a/a.go": `package a
			const Half, hour, count = 30 * time.Minute, 3600 * time.Second, 1 << 50
			var alias, slow = hour, admin.Duration(Half + Half)
			func retry() { wait(min(d, time.Hour)); c.Limit = time.Hour }`,
		"b/b.go": `package b
			import "github.com/signpost-index/signpost/a"
			func flags() { durationFlag("long", 4*a.Half) }
			func other() { durationFlag("short", a.Half) }`,
	} {
		file := filepath.Join(root, name)
		if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got, err := findTimers(root, time.Hour)
	if want := []string{"a.Limit", "a.hour", "a.retry", "a.slow", "b.flags"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

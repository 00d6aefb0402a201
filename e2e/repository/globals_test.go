package repository

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// TestNoGlobalsConnectPackages rejects the ways in which a package could call another without importing it. They would bypass the
// import rules.
func TestNoGlobalsConnectPackages(t *testing.T) {
	fset := token.NewFileSet()
	err := filepath.WalkDir("..", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(fset, name, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		for pos, problem := range hiddenDependencies(file) {
			t.Errorf("%s: %s; import the dependency, or pass it to a constructor", fset.Position(pos), problem)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestHiddenDependenciesAreFound(t *testing.T) {
	for source, want := range map[string]int{
		"var Of func(any) int":                    1,
		"var Roots = func() int { return 0 }":     1,
		"var hook atomic.Pointer[func()]":         1,
		"var current any":                         1,
		"func f() { other.Hook = f }":             1,
		"func f() { other.Hooks[0].Run = f }":     1,
		"func init() { other.Register(f) }":       1,
		"//go:linkname f other.f\nfunc f()":       1,
		"var table = func() int { return 0 }()":   0,
		"func f(other T) { other.Field = 1 }":     0,
		"func f() { var g func(); other.Run(g) }": 0,
	} {
		header := "package p\nimport \"" + module + "/other\"\n"
		file, err := parser.ParseFile(token.NewFileSet(), "", header+source, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		if got := hiddenDependencies(file); len(got) != want {
			t.Errorf("%s: got %v, want %d problems", source, got, want)
		}
	}
}

// hiddenDependencies returns the problems in a file by position. It examines only the syntax.
func hiddenDependencies(file *ast.File) map[token.Pos]string {
	problems := make(map[token.Pos]string)
	for _, group := range file.Comments {
		for _, comment := range group.List {
			if strings.HasPrefix(comment.Text, "//go:linkname") {
				problems[comment.Pos()] = "linkname directive"
			}
		}
	}
	for _, decl := range file.Decls {
		function, inFunction := decl.(*ast.FuncDecl)
		inInit := inFunction && function.Recv == nil && function.Name.Name == "init"
		ast.Inspect(decl, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				if !inFunction && isHook(n) {
					problems[n.Pos()] = "global variable for a function or an untyped value"
				}
			case *ast.AssignStmt:
				for _, target := range n.Lhs {
					if isFromOurPackage(file, target) {
						problems[target.Pos()] = "assignment to a variable of another package"
					}
				}
			case *ast.CallExpr:
				if inInit && isFromOurPackage(file, n.Fun) {
					problems[n.Pos()] = "init calls another package"
				}
			}
			return true
		})
	}
	return problems
}

// isHook reports whether a variable's value is a function literal, or its declared type contains a function type or an unnamed interface.
func isHook(spec *ast.ValueSpec) bool {
	for _, value := range spec.Values {
		if _, ok := value.(*ast.FuncLit); ok {
			return true
		}
	}
	if spec.Type == nil || spec.Names[0].Name == "_" {
		return false
	}
	for n := range ast.Preorder(spec.Type) {
		switch n := n.(type) {
		case *ast.FuncType, *ast.InterfaceType:
			return true
		case *ast.Ident:
			if n.Name == "any" {
				return true
			}
		}
	}
	return false
}

// isFromOurPackage reports whether an expression starts with the name of an imported package of this module.
func isFromOurPackage(file *ast.File, expr ast.Expr) bool {
	switch expr := expr.(type) {
	case *ast.SelectorExpr:
		return isFromOurPackage(file, expr.X)
	case *ast.IndexExpr:
		return isFromOurPackage(file, expr.X)
	case *ast.Ident:
		if expr.Obj != nil { // declared in this file
			return false
		}
		for _, spec := range file.Imports {
			imported := strings.Trim(spec.Path.Value, `"`)
			name := path.Base(imported)
			if spec.Name != nil {
				name = spec.Name.Name
			}
			if name == expr.Name && within(imported, module) {
				return true
			}
		}
	}
	return false
}

package repository

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// declared returns the names that each non-test Go file declares, keyed by the file's path from the repository root. Methods and fields
// are qualified with their type. Functions appear both with and without their package.
func declared(t *testing.T) map[string]map[string]bool {
	t.Helper()
	files := make(map[string]map[string]bool)
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		names := make(map[string]bool)
		for _, decl := range f.Decls {
			switch d := decl.(type) {
			case *ast.FuncDecl:
				names[receiver(d)+d.Name.Name] = true
				names[f.Name.Name+"."+d.Name.Name] = true
			case *ast.GenDecl:
				for _, spec := range d.Specs {
					addSpec(names, spec)
				}
			}
		}
		name, err := filepath.Rel("..", path)
		files[filepath.ToSlash(name)] = names
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func receiver(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	of := f.Recv.List[0].Type
	if star, ok := of.(*ast.StarExpr); ok {
		of = star.X
	}
	if name, ok := of.(*ast.Ident); ok {
		return name.Name + "."
	}
	return "generic."
}

func addSpec(names map[string]bool, spec ast.Spec) {
	switch s := spec.(type) {
	case *ast.ValueSpec:
		for _, name := range s.Names {
			names[name.Name] = true
		}
	case *ast.TypeSpec:
		names[s.Name.Name] = true
		if of, ok := s.Type.(*ast.StructType); ok {
			for _, field := range of.Fields.List {
				for _, name := range field.Names {
					names[s.Name.Name+"."+name.Name] = true
				}
			}
		}
	}
}

var (
	span     = regexp.MustCompile("`([^`]+)`")
	codeName = regexp.MustCompile(`^[A-Za-z]\w*(\.[A-Za-z]\w*)?$`)
)

// TestArchitectureNamesExist checks that each Go file that architecture.md mentions exists. The file must also declare the identifiers that
// precede its name in the same sentence or table cell.
func TestArchitectureNamesExist(t *testing.T) {
	files, count := declared(t), 0
	prose, _ := split(read(t, "engineers/architecture.md"))
	for _, part := range regexp.MustCompile(`[|\n;]|\. `).Split(prose, -1) {
		var names []string
		for _, m := range span.FindAllStringSubmatch(part, -1) {
			if !strings.HasSuffix(m[1], ".go") {
				names = append(names, m[1])
				continue
			}
			file, ok := files[m[1]]
			if !ok && !strings.HasSuffix(m[1], "_test.go") {
				t.Errorf("architecture.md names %s, which is not there", m[1])
			}
			for _, name := range names {
				if count++; ok && codeName.MatchString(name) && !file[name] {
					t.Errorf("architecture.md: %s has no %s", m[1], name)
				}
			}
			names = nil
		}
	}
	if count < 20 {
		t.Errorf("found %d names only", count)
	}
}

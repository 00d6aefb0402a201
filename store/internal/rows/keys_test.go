package rows

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"strings"
	"testing"
)

// TestKeyPrefixesAreUnique checks that the key prefixes are unique, and that their comments describe the key layout.
func TestKeyPrefixesAreUnique(t *testing.T) {
	if declared := declaredKeys(t); len(declared) < 30 {
		t.Fatalf("found %d keys only: %v", len(declared), declared)
	}
}

// declaredKeys returns the Prefix… and Key… constants of keys.go and unconverted.go, indexed by value. The line comment of a prefix must give the key
// layout, then two spaces, then the meaning:
//
//	PrefixAbove = 'a' // a peer pos8  ad above the mark
//	KeyFrozen   = "f" // the frozen latch
func declaredKeys(t *testing.T) map[string]string {
	t.Helper()
	var decls []ast.Decl
	for _, name := range []string{"keys.go", "unconverted.go"} {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		decls = append(decls, f.Decls...)
	}
	keys := make(map[string]string)
	for _, decl := range decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}
		for _, spec := range group.Specs {
			c := spec.(*ast.ValueSpec)
			if len(c.Names) != 1 || len(c.Values) != 1 {
				continue
			}
			name := c.Names[0].Name
			literal, ok := c.Values[0].(*ast.BasicLit)
			if !ok || literal.Kind != token.CHAR && literal.Kind != token.STRING {
				continue // skip numeric constants, such as the length of a hash
			}
			value, err := strconv.Unquote(literal.Value)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			key := value
			if strings.HasPrefix(name, "Prefix") {
				key, _, _ = strings.Cut(strings.TrimSpace(c.Comment.Text()), "  ")
				if !strings.HasPrefix(key, value+" ") {
					t.Errorf("%s is %q, and its comment begins with %q: want the key", name, value, key)
				}
			}
			if other, twice := keys[value]; twice {
				t.Errorf("%s: %q is the prefix of %q already", name, value, other)
			}
			keys[value] = key
		}
	}
	return keys
}

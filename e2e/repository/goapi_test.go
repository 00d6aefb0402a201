package repository

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// packageComment returns the package comment of the Go files in dir, as a single line.
func packageComment(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var words []string
	for _, name := range files {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		words = append(words, strings.Fields(f.Doc.Text())...)
	}
	return strings.Join(words, " ")
}

// TestPublicPackagesSayWhetherToUseThem checks that each package with a public API tells readers whether to use it. Either the root
// package's comment lists the package, or the package's own comment says that it is an implementation detail.
func TestPublicPackagesSayWhetherToUseThem(t *testing.T) {
	const notice = "This is an implementation detail of Signpost."
	root := packageComment(t, "..")
	public := make(map[string]bool)
	err := fs.WalkDir(os.DirFS(".."), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "cmd", "e2e", "internal", "testdata"}, entry.Name()):
			return fs.SkipDir
		case strings.HasSuffix(path, ".go") && strings.Contains(path, "/"):
			public[filepath.Dir(path)] = true
		}
		return nil
	})
	if err != nil || len(public) == 0 {
		t.Fatalf("found no packages: %v", err)
	}
	for name := range public {
		listed := strings.Contains(root, "["+module+"/"+name+"]")
		isDetail := strings.Contains(packageComment(t, filepath.Join("..", name)), notice)
		if listed == isDetail {
			t.Errorf("package %s: either list it in the root doc.go, or add %q to its package comment", name, notice)
		}
	}
}

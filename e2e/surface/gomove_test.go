package surface

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/signpost-index/signpost/internal/testutil/surfacetest"
)

// TestNamesMayMoveBehindAliases checks that a module's listed API does not change when its package store becomes a set of aliases
// and wrappers for an internal package.
func TestNamesMayMoveBehindAliases(t *testing.T) {
	list := listModule(t, "before", nil)
	want, err := os.ReadFile("testdata/before.txt")
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(strings.Split(strings.TrimSpace(string(want)), "\n"), list); diff != "" {
		t.Errorf("before (-want +got):\n%s", diff)
	}
	after := listModule(t, "after", list)
	want = []byte("pkg another, type Config = store.Config")
	if diff := cmp.Diff(append([]string{string(want)}, list...), after); diff != "" {
		t.Errorf("after (-want +got):\n%s", diff)
	}
}

// TestLosingComparabilityBreaksAPromise makes types incomparable without changing any of their exported fields. The API check must report
// each of them as a breaking change.
func TestLosingComparabilityBreaksAPromise(t *testing.T) {
	module := func(fieldType string) *txtar.Archive {
		return txtar.Parse([]byte(strings.ReplaceAll(`
-- go.mod --
module example.com/m
-- internal/inner/inner.go --
package inner
type T struct{ Field FIELD }
-- p/p.go --
package p
import (
	"example.com/m/internal/inner"
)
type Unexported struct{ field FIELD }
type Nested struct{ Inner inner.T }
type Array [2]inner.T
type Pointer struct{ Inner *inner.T }
`, "FIELD", fieldType)))
	}
	list, _ := surfacetest.Merge(nil, promisesOf(t, module("string"), nil))
	_, lost := surfacetest.Merge(list, promisesOf(t, module("[]byte"), list))
	want := []string{"pkg p, type Array is comparable", "pkg p, type Nested is comparable", "pkg p, type Unexported is comparable"}
	if diff := cmp.Diff(want, lost); diff != "" {
		t.Errorf("broken promises (-want +got):\n%s", diff)
	}
}

// listModule returns the lines of the API listing for the module in testdata/NAME.txtar.
func listModule(t *testing.T, name string, list []string) []string {
	t.Helper()
	files, err := txtar.ParseFile("testdata/" + name + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	lines, _ := surfacetest.Merge(nil, promisesOf(t, files, list))
	return lines
}

// promisesOf returns the Go API of the module in files. Types keep the names that they have in list.
func promisesOf(t *testing.T, files *txtar.Archive, list []string) []surfacetest.Promise {
	t.Helper()
	dir := t.TempDir()
	if err := txtar.Write(files, dir); err != nil {
		t.Fatal(err)
	}
	src, err := readGo(filepath.Clean(dir))
	if err != nil {
		t.Fatal(err)
	}
	return goPromises(src, list)
}

// Package foreigntest checks that code leaves the files of other programs alone.
package foreigntest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// Dir returns a temporary directory with files of the given names. The test fails if they have changed when it ends.
func Dir(t testing.TB, names ...string) string {
	t.Helper()
	const content = `{"written": "by another program"}`
	dir := t.TempDir()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if got, err := os.ReadFile(path); string(got) != content {
				t.Errorf("foreign file %s: got %.40q and error %v, want it unchanged", name, got, err)
			}
		})
	}
	return dir
}

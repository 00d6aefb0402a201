//go:build linux || darwin

package restore

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCopiedDirectoryIsMarkedAsRestored(t *testing.T) {
	start := func(t *testing.T, dir string, want bool) {
		t.Helper()
		replaced, err := MarkIfReplaced(dir)
		_, statErr := os.Stat(filepath.Join(dir, MarkerFile))
		if err != nil || replaced != want || (statErr == nil) != want {
			t.Fatalf("got replaced %t, error %v and the marker's error %v; want replaced %t", replaced, err, statErr, want)
		}
	}
	must := func(t *testing.T, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Run("restarted, moved and given another mode", func(t *testing.T) {
		dir := t.TempDir()
		start(t, dir, false)
		start(t, dir, false)
		moved := filepath.Join(t.TempDir(), "moved")
		must(t, os.Rename(dir, moved))
		must(t, os.Chmod(filepath.Join(moved, identityFile), 0o600))
		start(t, moved, false)
	})
	t.Run("copied", func(t *testing.T) {
		dir, copied := t.TempDir(), t.TempDir()
		start(t, dir, false)
		must(t, os.CopyFS(copied, os.DirFS(dir)))
		start(t, copied, true)
		must(t, os.Remove(filepath.Join(copied, MarkerFile)))
		start(t, copied, false)
	})
	t.Run("overwritten in place", func(t *testing.T) {
		dir := t.TempDir()
		start(t, dir, false)
		backup, err := os.ReadFile(filepath.Join(dir, identityFile))
		must(t, err)
		start(t, dir, false)
		must(t, os.WriteFile(filepath.Join(dir, identityFile), backup, 0o644))
		start(t, dir, true)
	})
}

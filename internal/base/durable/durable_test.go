package durable

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestReplaceLeavesOneCompleteFile(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "state")
	for _, content := range []string{"a long first content", "second", ""} {
		if err := Replace(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(file); err != nil || string(b) != content {
			t.Errorf("got %q, %v; want %q", b, err, content)
		}
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info.Mode(), err)
	}
	wantFiles(t, dir, 1)
}

func TestFailedReplaceChangesNothing(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "state")
	if err := os.MkdirAll(filepath.Join(file, "a directory in its place"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := Replace(file, []byte("x"), 0o600); err == nil {
		t.Error("a directory was replaced")
	}
	wantFiles(t, dir, 1)
	if err := Replace(filepath.Join(dir, "missing", "state"), nil, 0o600); err == nil {
		t.Error("a file was written to a directory that does not exist")
	}
}

func wantFiles(t *testing.T, dir string, n int) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != n {
		t.Errorf("%d files, %v: %v", len(entries), entries, err)
	}
}

// TestLockIsExclusive checks that the lock is exclusive, and that it does not change the contents of the file.
func TestLockIsExclusive(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	if err := os.WriteFile(path, []byte("41"), 0o644); err != nil { // an existing lock file may contain a process ID
		t.Fatal(err)
	}
	for range 2 {
		f, err := Lock(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Lock(path); !errors.Is(err, ErrLocked) {
			t.Errorf("a second lock: %v, want ErrLocked", err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "41" {
		t.Errorf("the file has %q, %v", b, err)
	}
}

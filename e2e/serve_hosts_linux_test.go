package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func TestSnapshotOfAStoreOnAnotherDisk(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	harness.StartServed(t, dir, "linked").Stop()
	data, disk := filepath.Join(dir, "linked"), smallDisk(t, dir, 1<<30)
	store := filepath.Join(data, "store")
	if err := errors.Join(os.CopyFS(disk, os.DirFS(store)), os.RemoveAll(store), os.Symlink(disk, store)); err != nil {
		t.Fatal(err)
	}
	s := harness.StartServed(t, dir, "linked", "--disk-reserve", "0")
	s.Expect(t, "pool snapshot "+filepath.Join(dir, "pool"), 0)
	s.Expect(t, "snapshot "+filepath.Join(dir, "single"), 0)
	for _, name := range []string{"checkpoint", "store/checkpoint"} {
		if _, err := os.Lstat(filepath.Join(data, name)); err == nil {
			t.Errorf("%s remains after the snapshots", name)
		}
	}
	if strings.Contains(s.Log(), "write to disk failed") {
		t.Errorf("the store has stopped writing:\n%s", s.LogTail())
	}
}

func TestFailedBackupsKeepTheCompleteOne(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first")
	second := harness.StartServed(t, dir, "second", first.JoinFlags()...)
	first.AwaitActive(t, 2)
	dest := filepath.Join(dir, "backup")
	backup := "pool snapshot --keep 1 " + dest
	manifests := func() []string {
		names, _ := filepath.Glob(filepath.Join(dest, "*", "snapshots", "*.json"))
		return names
	}
	first.Expect(t, backup, 0)
	complete := manifests()
	for _, failing := range []*harness.Served{first, second} {
		files := filepath.Join(dest, failing.ID, "files")
		if os.Rename(files, files+".moved") != nil || os.WriteFile(files, nil, 0o600) != nil {
			t.Fatalf("cannot replace %s", files)
		}
		first.Expect(t, backup, 1, "the backup lacks the machine")
		if os.Remove(files) != nil || os.Rename(files+".moved", files) != nil {
			t.Fatalf("cannot restore %s", files)
		}
	}
	for _, name := range complete {
		if !slices.Contains(manifests(), name) {
			t.Errorf("a failed backup has removed %s", name)
		}
	}
	first.Expect(t, backup, 0)
	if got := manifests(); len(got) != 2 {
		t.Errorf("a complete backup has left the snapshots %v, want one for each machine", got)
	}
}

func TestImpossibleStartsNameTheirCause(t *testing.T) {
	t.Parallel()
	dir, address := harness.WorkDir(t), harness.FreeAddr(t)
	s := harness.StartServed(t, dir, "original", "--listen-pool", address, "--advertise", address)
	s.Stop()
	clone := filepath.Join(dir, "clone")
	if err := os.CopyFS(clone, os.DirFS(s.Dir)); err != nil {
		t.Fatal(err)
	}
	s = harness.StartServed(t, dir, "original", "--listen-pool", address, "--advertise", address)
	for want, args := range map[string][]string{
		"or a copy of it": harness.ServeArgs(t, clone, "--advertise", address),
		"not a directory": {"indexer", "--data", s.TokenFile(), "--listen-admin", harness.AnyPort, "--listen-find", harness.AnyPort,
			"--listen-ingest", harness.AnyPort},
	} {
		if r := harness.Command(t, args...); r.Code == 0 || !strings.Contains(r.Stderr, want) {
			t.Errorf("%v: got exit code %d and %q, want an error with %q", args, r.Code, r.Stderr, want)
		}
	}
}

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestSnapshotOfAStoreOnAnotherDisk(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	startServed(t, dir, "linked").stop()
	data, disk := filepath.Join(dir, "linked"), smallDisk(t, dir, 1<<30)
	store := filepath.Join(data, "store")
	if err := errors.Join(os.CopyFS(disk, os.DirFS(store)), os.RemoveAll(store), os.Symlink(disk, store)); err != nil {
		t.Fatal(err)
	}
	s := startServed(t, dir, "linked", "--disk-reserve", "0")
	s.expect(t, "pool snapshot "+filepath.Join(dir, "pool"), 0)
	s.expect(t, "snapshot "+filepath.Join(dir, "single"), 0)
	for _, name := range []string{"checkpoint", "store/checkpoint"} {
		if _, err := os.Lstat(filepath.Join(data, name)); err == nil {
			t.Errorf("%s remains after the snapshots", name)
		}
	}
	if strings.Contains(s.log(), "write to disk failed") {
		t.Errorf("the store has stopped writing:\n%s", s.logTail())
	}
}

func TestFailedBackupsKeepTheCompleteOne(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first := startServed(t, dir, "first")
	second := startServed(t, dir, "second", first.joinFlags()...)
	first.awaitActive(t, 2)
	dest := filepath.Join(dir, "backup")
	backup := "pool snapshot --keep 1 " + dest
	manifests := func() []string {
		names, _ := filepath.Glob(filepath.Join(dest, "*", "snapshots", "*.json"))
		return names
	}
	first.expect(t, backup, 0)
	complete := manifests()
	for _, failing := range []*served{first, second} {
		files := filepath.Join(dest, failing.ID, "files")
		if os.Rename(files, files+".moved") != nil || os.WriteFile(files, nil, 0o600) != nil {
			t.Fatalf("cannot replace %s", files)
		}
		first.expect(t, backup, 1, "the backup lacks the machine")
		if os.Remove(files) != nil || os.Rename(files+".moved", files) != nil {
			t.Fatalf("cannot restore %s", files)
		}
	}
	for _, name := range complete {
		if !slices.Contains(manifests(), name) {
			t.Errorf("a failed backup has removed %s", name)
		}
	}
	first.expect(t, backup, 0)
	if got := manifests(); len(got) != 2 {
		t.Errorf("a complete backup has left the snapshots %v, want one for each machine", got)
	}
}

func TestImpossibleStartsNameTheirCause(t *testing.T) {
	t.Parallel()
	dir, address := workDir(t), freeAddr(t)
	s := startServed(t, dir, "original", "--listen-pool", address, "--advertise", address)
	s.stop()
	clone := filepath.Join(dir, "clone")
	if err := os.CopyFS(clone, os.DirFS(s.dir)); err != nil {
		t.Fatal(err)
	}
	s = startServed(t, dir, "original", "--listen-pool", address, "--advertise", address)
	for want, args := range map[string][]string{
		"or a copy of it": serveArgs(t, clone, "--advertise", address),
		"not a directory": {"indexer", "--data", s.tokenFile(), "--listen-admin", anyPort, "--listen-find", anyPort, "--listen-ingest", anyPort},
	} {
		if r := command(t, args...); r.code == 0 || !strings.Contains(r.stderr, want) {
			t.Errorf("%v: got exit code %d and %q, want an error with %q", args, r.code, r.stderr, want)
		}
	}
}

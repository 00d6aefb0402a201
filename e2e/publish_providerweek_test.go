package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestPublishProviderWeek simulates a provider's routine: daily changes from cron while the publisher is running, a restart, a
// restored backup, a move to another machine, a withdrawn folder and a lost data directory. After each step, clients must be able
// to fetch exactly the current content.
func TestPublishProviderWeek(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	data, photos := filepath.Join(dir, "data"), filepath.Join(dir, "photos")
	if err := os.MkdirAll(photos, 0o755); err != nil {
		t.Fatal(err)
	}
	at := harness.FreeAddr(t)
	var running *harness.Process
	serve := func() {
		t.Helper()
		running = harness.Spawn(t, dir, "publisher", harness.PublishArgs(data, at, ix.Ingest, ix.Find)...)
		running.Event("waiting")
	}
	roots := make(map[string]string) // maps each version of the folder's content to its root CID
	root := regexp.MustCompile(`root (baf\w+)`)
	cron := func(content string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(photos, "today"), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		r := harness.CommandOK(t, "publish", photos, "--data", data, "--wait", "--wait-limit", "1m")
		m := root.FindStringSubmatch(r.Stderr)
		if m == nil {
			t.Fatalf("no root in %s", r.Stderr)
		}
		roots[content] = m[1]
	}
	// This helper checks that the given version of the folder's content can be fetched, and that no other version can.
	only := func(day, content string) {
		t.Helper()
		for other, cid := range roots {
			r := harness.Command(t, "find", cid, "--find", ix.Find, "--fetch")
			if found := r.Code == 0; found != (other == content) {
				t.Errorf("%s: %q is fetched: %v\n%s", day, other, found, r.Stderr)
			}
		}
	}
	copyTo := func(from, to string) {
		t.Helper()
		if err := os.RemoveAll(to); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(to, os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(filepath.Join(to, "identity.key"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	serve()
	cron("monday")
	cron("tuesday")
	only("tuesday", "tuesday")
	running.Stop()
	serve()
	only("after a restart", "tuesday")

	backup := filepath.Join(dir, "backup")
	running.Stop()
	copyTo(data, backup)
	serve()
	cron("wednesday")
	running.Stop()
	copyTo(backup, data)
	at = harness.FreeAddr(t) // the address change causes a new advertisement
	serve()
	if len(running.Events("behind")) == 0 {
		t.Error("nobody says that the pool is ahead of the restored backup")
	}
	cron("thursday")
	delete(roots, "wednesday") // the restored backup has no record of this content
	only("after a restored backup", "thursday")

	running.Stop()
	copyTo(data, backup)
	data, at = backup, harness.FreeAddr(t) // simulate a move to another machine
	serve()
	only("on another machine", "thursday")

	harness.CommandOK(t, "publish", "--remove", photos, "--data", data, "--wait", "--wait-limit", "1m")
	only("withdrawn", "")

	running.Stop()
	key, err := os.ReadFile(filepath.Join(data, "identity.key"))
	if err != nil {
		t.Fatal(err)
	}
	data = filepath.Join(dir, "anew")
	if err := os.MkdirAll(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(data, "identity.key"), key, 0o600); err != nil {
		t.Fatal(err)
	}
	serve()
	cron("friday")
	only("with the key alone", "friday")
}

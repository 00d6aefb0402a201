package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestRootLeavesNoFilesInAnotherUsersData runs the commands that write to a data directory as root.
func TestRootLeavesNoFilesInAnotherUsersData(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("it needs root")
	}
	t.Parallel()
	const user = "65534:65534"
	dir := harness.WorkDir(t)
	data, empty, backup := filepath.Join(dir, "data"), filepath.Join(dir, "empty"), filepath.Join(dir, "backup")
	run(t, "install", "-d", "-o", "1000", data) // a person may create the directory for a daemon that runs as root
	harness.StartIndexer(t, dir, "data").Stop()

	// The data is root's, so the owner of the directory itself does not matter.
	run(t, "chown", user, data)
	ix := harness.StartIndexer(t, dir, "data")
	harness.CommandOK(t, "snapshot", backup, "--with-keys", "--admin", ix.Admin)
	ix.Stop()

	pool, intents := harness.WritePool(t, dir, ix), filepath.Join(data, "intents")
	run(t, "mkdir", empty)
	run(t, "touch", intents)
	run(t, "chown", "-R", user, data, empty)
	assigner := func(flags ...string) []string {
		return append([]string{"assigner", "--pool", pool, "--listen", harness.AnyPort, "--listen-admin", "none", "--listen-p2p", "none"},
			flags...)
	}
	for _, args := range [][]string{
		harness.ServeArgs(t, data),
		harness.ServeArgs(t, empty),
		ix.Args,
		assigner("--journal", empty),
		assigner("--intents", intents),
		{"frontend", "--pool", pool, "--listen", harness.AnyPort, "--filter-dir", empty},
		harness.PublishArgs(empty, harness.AnyPort, "none", "none"),
	} {
		if r := harness.Command(t, args...); r.Code != 2 || !strings.Contains(r.Stderr, "sudo -u") {
			t.Errorf("%q: got exit code %d and %q, want a refusal with the remedy", args, r.Code, r.Stderr)
		}
	}
	harness.CommandOK(t, "restore", backup, "--data", empty)
	harness.CommandOK(t, "check", empty)
	harness.CommandOK(t, "check", data, "--quarantine")
	if files := run(t, "find", data, empty, "-user", "root"); files != "" {
		t.Errorf("these files belong to root:\n%s", files)
	}
}

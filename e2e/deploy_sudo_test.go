package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestRootLeavesNoFilesInAnotherUsersData runs the commands that write to a data directory as root.
func TestRootLeavesNoFilesInAnotherUsersData(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("it needs root")
	}
	t.Parallel()
	const user = "65534:65534"
	dir := workDir(t)
	data, empty, backup := filepath.Join(dir, "data"), filepath.Join(dir, "empty"), filepath.Join(dir, "backup")
	run(t, "install", "-d", "-o", "1000", data) // a person may create the directory for a daemon that runs as root
	startIndexer(t, dir, "data").stop()

	// The data is root's, so the owner of the directory itself does not matter.
	run(t, "chown", user, data)
	ix := startIndexer(t, dir, "data")
	commandOK(t, "snapshot", backup, "--with-keys", "--admin", ix.Admin)
	ix.stop()

	pool, intents := writePool(t, dir, ix), filepath.Join(data, "intents")
	run(t, "mkdir", empty)
	run(t, "touch", intents)
	run(t, "chown", "-R", user, data, empty)
	assigner := func(flags ...string) []string {
		return append([]string{"assigner", "--pool", pool, "--listen", anyPort, "--listen-admin", "none", "--listen-p2p", "none"}, flags...)
	}
	for _, args := range [][]string{
		serveArgs(t, data),
		serveArgs(t, empty),
		ix.args,
		assigner("--journal", empty),
		assigner("--intents", intents),
		{"frontend", "--pool", pool, "--listen", anyPort, "--filter-dir", empty},
		publishArgs(empty, anyPort, "none", "none"),
	} {
		if r := command(t, args...); r.code != 2 || !strings.Contains(r.stderr, "sudo -u") {
			t.Errorf("%q: got exit code %d and %q, want a refusal with the remedy", args, r.code, r.stderr)
		}
	}
	commandOK(t, "restore", backup, "--data", empty)
	commandOK(t, "check", empty)
	commandOK(t, "check", data, "--quarantine")
	if files := run(t, "find", data, empty, "-user", "root"); files != "" {
		t.Errorf("these files belong to root:\n%s", files)
	}
}

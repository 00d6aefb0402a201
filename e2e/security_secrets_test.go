package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestDaemonsProtectWorldReadableSecrets checks that daemons remove the read permission for others from secret files and log a
// warning, both at startup and when a file is replaced.
func TestDaemonsProtectWorldReadableSecrets(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	const token = "0123456789abcdef0123"
	expose := func(name, content string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file+".new", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(file+".new", 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			t.Fatal(err)
		}
		return file
	}
	protected := func(p *harness.Process, file string, warnings int) error {
		info, err := os.Stat(file)
		if err != nil {
			return err
		}
		got := 0
		for line := range strings.Lines(p.Log()) {
			if strings.Contains(line, "was readable by other users") && strings.Contains(line, file) {
				got++
			}
		}
		if info.Mode().Perm() != 0o640 || got != warnings {
			return fmt.Errorf("%s has mode %o after %d warnings of %s, want 640 after %d", file, info.Mode().Perm(), got, p.Name, warnings)
		}
		return nil
	}

	adminToken, relayToken, memberToken := expose("admin-token", token), expose("relay-token", token), expose("member-token", token)
	relay := harness.StartIndexer(t, dir, "relay", "--listen-relay", harness.AnyPort, "--relay-token-file", relayToken)
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only", "--admin-token-file", adminToken)
	assigner := (&harness.Process{
		T: t, Name: "assigner", Stderr: filepath.Join(dir, "assigner.log"),
		Args: []string{"assigner", "--listen", harness.AnyPort, "--listen-admin", harness.AnyPort, "--listen-p2p", "none",
			"--pool", harness.WritePoolLines(t, dir, harness.PoolLine(ix)+" token-file=~/member-token")},
		Prepare: func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, "HOME="+dir) },
	}).Start()
	assigner.AwaitReady()
	for file, p := range map[string]*harness.Process{adminToken: ix.Process, relayToken: relay.Process, memberToken: assigner} {
		harness.Eventually(t, "the secret is protected", func() error { return protected(p, file, 1) })
	}
	expose("admin-token", "operator alice token="+token+"\n")
	harness.Eventually(t, "the replaced secret is protected", func() error { return protected(ix.Process, adminToken, 2) })
}

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestDaemonsProtectWorldReadableSecrets checks that daemons remove the read permission for others from secret files and log a
// warning, both at startup and when a file is replaced.
func TestDaemonsProtectWorldReadableSecrets(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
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
	protected := func(p *process, file string, warnings int) error {
		info, err := os.Stat(file)
		if err != nil {
			return err
		}
		got := 0
		for line := range strings.Lines(p.log()) {
			if strings.Contains(line, "was readable by other users") && strings.Contains(line, file) {
				got++
			}
		}
		if info.Mode().Perm() != 0o640 || got != warnings {
			return fmt.Errorf("%s has mode %o after %d warnings of %s, want 640 after %d", file, info.Mode().Perm(), got, p.name, warnings)
		}
		return nil
	}

	adminToken, relayToken, memberToken := expose("admin-token", token), expose("relay-token", token), expose("member-token", token)
	relay := startIndexer(t, dir, "relay", "--listen-relay", anyPort, "--relay-token-file", relayToken)
	ix := startIndexer(t, dir, "indexer", "--assigned-only", "--admin-token-file", adminToken)
	assigner := (&process{
		t: t, name: "assigner", stderr: filepath.Join(dir, "assigner.log"),
		args: []string{"assigner", "--listen", anyPort, "--listen-admin", anyPort, "--listen-p2p", "none",
			"--pool", writePoolLines(t, dir, poolLine(ix)+" token-file=~/member-token")},
		prepare: func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, "HOME="+dir) },
	}).start()
	assigner.ready()
	for file, p := range map[string]*process{adminToken: ix.process, relayToken: relay.process, memberToken: assigner} {
		eventually(t, "the secret is protected", func() error { return protected(p, file, 1) })
	}
	expose("admin-token", "operator alice token="+token+"\n")
	eventually(t, "the replaced secret is protected", func() error { return protected(ix.process, adminToken, 2) })
}

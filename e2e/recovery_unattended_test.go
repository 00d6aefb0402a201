package e2e

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestBackupSurvivesAccidents checks that a backup is where its operator expects it, and that neither a lost terminal nor a damaged file
// spoils the next one.
func TestBackupSurvivesAccidents(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "machine")
	home := t.TempDir()
	inHome := func(args ...string) *exec.Cmd {
		cmd := exec.Command(harness.Binary, args...)
		cmd.Dir, cmd.Env = home, harness.CleanEnv()
		return cmd
	}
	for _, args := range [][]string{
		{"pool", "snapshot", "me@nas:/pool", "--data", s.Dir}, {"snapshot", "s3:/bucket/pool", "--data", s.Dir},
		{"restore", "me@nas:/pool", "--list"}, {"restore", ".", "--data", "nas:/restored"}, {"pool", "new-token", "nas:token"},
		{"config", "check", "serve", "--data", s.Dir, "--mirror", "s3:bucket"},
	} {
		if out, err := inHome(args...).CombinedOutput(); err == nil || !strings.Contains(string(out), "on another machine") {
			t.Errorf("%v: got %v and %q, want a refusal of the remote location", args, err, out)
		}
	}
	if entries, err := os.ReadDir(home); err != nil || len(entries) > 0 {
		t.Errorf("the refused commands have created %v (%v)", entries, err)
	}

	// If the test runs under nohup, its children would otherwise ignore SIGHUP too.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	for _, command := range [][]string{{"snapshot", "./single:1"}, {"pool", "snapshot", "./pool:1"}} {
		dest := filepath.Join(home, command[len(command)-1])
		slow := &harness.Process{
			T: t, Name: "backup", Args: append(command, "--data", s.Dir, "--rate", "1"), Stderr: filepath.Join(dir, "backup.log"),
			Prepare: func(cmd *exec.Cmd) { cmd.Dir = home },
		}
		slow.Launch()
		harness.Eventually(t, "the backup has its checkpoint", func() error {
			_, err := os.Stat(dest)
			return err
		})
		_ = slow.Daemon.Signal(syscall.SIGHUP) // it may have finished
		harness.Eventually(t, "the backup has ended", func() error {
			if slow.Running() {
				return errors.New("it is still running")
			}
			return nil
		})
		if out, err := inHome(append(command, "--data", s.Dir)...).CombinedOutput(); err != nil || !strings.Contains(string(out), dest) {
			t.Fatalf("%v after a hangup: got %v and %q, want a backup in %s", command, err, out, dest)
		}
	}

	single := filepath.Join(home, "single:1")
	files, _ := filepath.Glob(filepath.Join(single, "files", "*"))
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		content[0]++
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	restore := []string{"restore", single, "--data", filepath.Join(dir, "restored"), "--index-secret", filepath.Join(s.Dir, "index-secret")}
	refused(t, "with damaged files", "take a new snapshot", restore...)
	s.Expect(t, "snapshot "+single, 0, "copying it again")
	harness.CommandOK(t, restore...)
}

// TestDefaultBackupOutlastsTheDisk checks that a backup that succeeds without options is at its destination, is private, and is all that a
// restore needs.
func TestDefaultBackupOutlastsTheDisk(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "machine")
	for folder, command := range map[string][]string{"": {"snapshot"}, s.ID: {"pool", "snapshot"}} {
		mount := filepath.Join(t.TempDir(), "mnt")
		dest, share := filepath.Join(mount, "backup"), mount+"-share"
		backUp := append(command, dest, "--data", s.Dir)
		harness.CommandOK(t, backUp...)
		if err := errors.Join(os.Rename(mount, share), os.Mkdir(mount, 0o755)); err != nil {
			t.Fatal(err)
		}
		refused(t, "without the share", "not mounted", backUp...)
		if left, err := os.ReadDir(mount); err != nil || len(left) > 0 {
			t.Errorf("%v has left %v (%v) in the mount point, want nothing", command, left, err)
		}
		harness.CommandOK(t, append(backUp, "--start-over")...)
		harness.CommandOK(t, backUp...)

		restored := filepath.Join(t.TempDir(), "restored")
		harness.CommandOK(t, "restore", filepath.Join(share, "backup", folder), "--data", restored)
		harness.CommandOK(t, "check", restored)
		files, _ := filepath.Glob(filepath.Join(share, "backup", folder, "files", "*"))
		for _, file := range files {
			if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("%s: got %v (%v), want mode 600", file, info, err)
			}
		}
	}

	secret := filepath.Join(dir, "secret")
	ix := harness.StartIndexer(t, dir, "separate", "--index-secret", secret)
	backUp := []string{"snapshot", filepath.Join(dir, "backup"), "--admin", ix.Admin}
	refused(t, "with the secret in an unknown place", "cannot be restored without the index secret", backUp...)
	harness.CommandOK(t, append(backUp, "--index-secret", secret)...)
	harness.CommandOK(t, "restore", backUp[1], "--data", filepath.Join(dir, "restored"))
}

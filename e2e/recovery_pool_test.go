package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const recoveryPage = "../doc/manual/recovery.md"

// checkMiss returns an error unless a lookup of content that was never published has the given status.
func checkMiss(s *harness.Served, status int) error {
	a, err := harness.Get(s.HTTP+"/multihash/"+harness.Multihashes("absent", 1)[0].B58String(), harness.AsJSON)
	if err == nil && a.Status != status {
		err = fmt.Errorf("a miss at %s has status %d, want %d: %s", s.Name, a.Status, status, a.Body)
	}
	return err
}

// awaitCatchUp waits until a restored indexer no longer waits for publishers. Misses must be inconclusive throughout, and afterwards.
func awaitCatchUp(t *testing.T, s *harness.Served) {
	t.Helper()
	harness.Eventually(t, s.Name+" has caught up", func() error {
		ended := strings.Contains(s.Log(), "recovery from a snapshot has ended")
		if err := checkMiss(s, http.StatusServiceUnavailable); err != nil {
			t.Fatal(err)
		}
		if !ended {
			return errors.New(s.LogTail())
		}
		return nil
	})
}

// checkNoSecrets checks that a backup contains none of the given files of a member.
func checkNoSecrets(t *testing.T, backup string, member *harness.Served, names ...string) {
	t.Helper()
	secrets := filesIn(t, member.Dir)
	err := filepath.WalkDir(backup, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		var m struct{ State []struct{ Content []byte } }
		_ = json.Unmarshal(content, &m) // most files are not manifests
		for _, f := range m.State {
			content = append(content, f.Content...)
		}
		for _, name := range names {
			if bytes.Contains(content, []byte(strings.TrimSpace(secrets[name]))) {
				t.Errorf("%s contains the %s of %s", path, name, member.Name)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestPoolIsRestored runs the manual's commands to back up a pool of three machines, restore two of them at new addresses, and give up
// the third. The original pool keeps running, as it does during a practice restore.
func TestPoolIsRestored(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first", "--allow-private", "--replication", "1")
	live := []*harness.Served{first, harness.StartServed(t, dir, "second", first.JoinFlags()...),
		harness.StartServed(t, dir, "third", first.JoinFlags()...)}
	first.AwaitOutput(t, "pool list", live[1].Pool, live[2].Pool, "  standby")
	dead, lostEntries, gap := harness.NewLedger(t, "dead"), harness.NewLedger(t, "loses entries"), harness.NewLedger(t, "has a gap")
	ledgers := []*harness.Ledger{dead, lostEntries, gap}
	for n, b := range ledgers {
		harness.CommandOK(t, "pool", "assign", b.ID.String(), live[n%2].Pool, "--data", first.Dir)
		b.Publish(5)
		b.Announce(first.HTTP)
	}
	for _, b := range ledgers {
		harness.Eventually(t, "the content is found", func() error { return b.Want.Check(first.HTTP) })
	}
	denied := harness.NewLedger(t, "denied").ID.String()
	harness.CommandOK(t, "pool", "deny", denied, "--data", first.Dir)

	blocks := blocksFor(t, recoveryPage, "TestPoolIsRestored")
	if len(blocks) != 6 {
		t.Fatalf("%s has %d blocks for this test, want 6", recoveryPage, len(blocks))
	}
	backUp, list, restore, found, join, giveUp := blocks[0], blocks[1], blocks[2], blocks[3], blocks[4], blocks[5]
	backup := filepath.Join(dir, "backup")
	args := func(block, data string, replacements ...string) []string {
		replacements = append(replacements, "/var/lib/signpost", data, "/var/backups/pool", backup, "/etc/signpost", first.Dir)
		return strings.Fields(strings.NewReplacer(replacements...).Replace(block))[1:]
	}
	harness.CommandOK(t, args(backUp, live[2].Dir)...)
	for _, s := range live {
		checkNoSecrets(t, backup, s, "join-token", "identity.key")
	}
	dead.Leave()
	lostEntries.LoseEntries()
	lostEntries.Publish(5)
	gap.LoseAd()
	gap.Publish(5)

	listed := strings.Split(harness.CommandOK(t, args(list, "")...).Stdout, "\n")
	snapshotID := strings.Fields(listed[0])[0]
	start := func(original *harness.Served, block string, replacements ...string) *harness.Served {
		line := strings.Fields(listed[slices.IndexFunc(listed, func(line string) bool { return strings.Contains(line, original.ID) })])
		s := &harness.Served{Dir: original.Dir + "-restored"}
		harness.CommandOK(t, args(restore, s.Dir, "FOLDER", line[len(line)-1], "SNAPSHOT", snapshotID)...)
		flags := []string{"--listen", harness.FreeAddr(t), "--listen-pool", harness.FreeAddr(t), "--away-for", "0", "--allow-private"}
		s.Process = harness.Spawn(t, dir, filepath.Base(s.Dir), append(args(block, s.Dir, replacements...), flags...)...)
		s.ReadyLine = s.AwaitReady()
		return s
	}
	founder := start(live[0], found)
	joiner := start(live[1], join, "MEMBER:3002", founder.Pool, "join-token", founder.TokenFile())
	awaitCatchUp(t, founder)
	awaitCatchUp(t, joiner)

	missing := strings.Replace(live[2].Pool, ":", ".not-restored.invalid:", 1)
	joiner.AwaitOutput(t, "pool list", missing)
	harness.CommandOK(t, args(giveUp, joiner.Dir, "MISSING", missing)...)
	for _, s := range []*harness.Served{founder, joiner} {
		harness.Eventually(t, "the pool is complete", func() error { return checkMiss(s, http.StatusNotFound) })
		for _, b := range ledgers {
			b.Want.MustFind(t, s.HTTP, "in the restored pool")
		}
	}
	harness.Eventually(t, "the intents apply to the restored machines", func() error {
		intents := filesIn(t, filepath.Join(founder.Dir, "assigner"))["intents"]
		if !strings.Contains(intents, denied) || !strings.Contains(intents, joiner.ID) || strings.Contains(intents, live[1].ID) {
			return errors.New(intents)
		}
		return nil
	})

	for _, s := range live {
		if err := checkMiss(s, http.StatusNotFound); err != nil {
			t.Error(err)
		}
		if state := filesIn(t, s.Dir)["members.json"] + s.Log(); strings.Contains(state, founder.ID) || strings.Contains(state, "another pool") {
			t.Errorf("the restored pool has contacted %s", s.Name)
		}
	}

	// A backup with a machine down saves the others, and keeps the last complete one.
	live[2].Kill()
	r := harness.Command(t, "pool", "snapshot", backup, "--keep", "1", "--data", first.Dir)
	if r.Code != 1 || !strings.Contains(r.Stderr, live[2].Pool) {
		t.Errorf("got exit code %d, want 1 and the address of the machine that is down: %s", r.Code, r.Stderr)
	}
	if out := harness.CommandOK(t, args(list, "")...).Stdout; strings.Count(out, "\n") != 5 {
		t.Errorf("want three old and two new snapshots, got:\n%s", out)
	}
}

// TestMachineIsRestoredIntoItsPool restores the machine of the primary assigner from a snapshot whose intents are outdated.
func TestMachineIsRestoredIntoItsPool(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first", "--allow-private")
	second := harness.StartServed(t, dir, "second", first.JoinFlags()...)
	second.AwaitOutput(t, "pool list", second.Pool, "  standby")
	publisher := harness.NewLedger(t, "allowed again").ID.String()
	harness.CommandOK(t, "pool", "deny", publisher, "--data", first.Dir)
	backup := filepath.Join(dir, "backup")
	harness.CommandOK(t, "snapshot", backup, "--with-keys", "--data", first.Dir)
	checkNoSecrets(t, backup, first, "join-token")
	harness.CommandOK(t, "pool", "allow", publisher, "--data", first.Dir)
	harness.Eventually(t, "the second machine has the newer intent", func() error {
		if got, want := filesIn(t, second.Dir)["poolstate.json"], filesIn(t, first.Dir)["poolstate.json"]; got != want {
			return fmt.Errorf("it has %s, want %s", got, want)
		}
		return nil
	})
	first.Kill()

	harness.CommandOK(t, "restore", backup, "--data", filepath.Join(dir, "restored"))
	if intents := filesIn(t, filepath.Join(dir, "restored"))["poolstate.json"]; !strings.Contains(intents, publisher) {
		t.Errorf("the restored intents do not name the denied publisher: %s", intents)
	}
	restored := harness.StartServed(t, dir, "restored", append(second.JoinFlags(), "--allow-private")...)
	harness.Eventually(t, "the pool is complete", func() error { return checkMiss(restored, http.StatusNotFound) })
	publishAndFind(t, restored.HTTP, "allowed again")
}

// TestSingleMachineIsRestored checks that the only machine of an index needs no confirmation, unless its snapshot is from a release that
// did not record the machines.
func TestSingleMachineIsRestored(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	original := harness.StartServed(t, dir, "original", "--allow-private")
	b := publishAndFind(t, original.HTTP, "single")
	backup := filepath.Join(dir, "backup")
	harness.CommandOK(t, "snapshot", backup, "--with-keys", "--data", original.Dir)
	bucket := startBucket(t)
	harness.CommandOK(t, "pool", "snapshot", bucket, "--with-keys", "--data", original.Dir)
	original.Kill()

	listed := strings.Fields(harness.CommandOK(t, "restore", bucket, "--list").Stdout)
	folder := listed[len(listed)-1]
	if r := harness.Command(t, "restore", bucket, "--data", filepath.Join(dir, "current")); !strings.Contains(r.Stderr, original.ID) {
		t.Errorf("restore without a folder does not name the machine's folder: %s", r.Stderr)
	}
	harness.CommandOK(t, "restore", folder, "--data", filepath.Join(dir, "current"))
	current := harness.StartServed(t, dir, "current")
	harness.Eventually(t, "the index is complete", func() error { return checkMiss(current, http.StatusNotFound) })
	b.Want.MustFind(t, current.HTTP, "after the restore")

	for name, content := range filesIn(t, filepath.Join(backup, "snapshots")) {
		if manifest, _, hasState := strings.Cut(content, `,"State":`); hasState {
			if err := os.WriteFile(filepath.Join(backup, "snapshots", name), []byte(manifest+"}"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	_, remedy, ok := strings.Cut(harness.CommandOK(t, "restore", backup, "--data", filepath.Join(dir, "older")).Stderr, "\n  signpost ")
	if !ok {
		t.Fatal("restore has not printed the command that confirms that the pool is complete")
	}
	older := harness.StartServed(t, dir, "older", "--allow-private")
	awaitCatchUp(t, older)
	harness.CommandOK(t, strings.Fields(remedy)...)
	harness.Eventually(t, "the index is complete", func() error { return checkMiss(older, http.StatusNotFound) })
}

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

	"github.com/ipfs/go-cid"
)

const recoveryPage = "../doc/manual/recovery.md"

// loseEntries publishes an advertisement whose entries the publisher does not have.
func (c *chain) loseEntries() {
	c.push(c.ad("lost entries", cid.NewCidV1(cid.DagJSON, multihashes("lost entries", 1)[0])))
}

// loseAd publishes an advertisement that the publisher does not have, which leaves a gap in the chain.
func (c *chain) loseAd() {
	c.head = cid.NewCidV1(cid.DagJSON, multihashes("lost ad of "+c.id.String(), 1)[0])
}

// checkMiss returns an error unless a lookup of content that was never published has the given status.
func (s *served) checkMiss(status int) error {
	a, err := get(s.HTTP+"/multihash/"+multihashes("absent", 1)[0].B58String(), asJSON)
	if err == nil && a.status != status {
		err = fmt.Errorf("a miss at %s has status %d, want %d: %s", s.name, a.status, status, a.body)
	}
	return err
}

// awaitCatchUp waits until a restored indexer no longer waits for publishers. Misses must be inconclusive throughout, and afterwards.
func (s *served) awaitCatchUp(t *testing.T) {
	t.Helper()
	eventually(t, s.name+" has caught up", func() error {
		ended := strings.Contains(s.log(), "recovery from a snapshot has ended")
		if err := s.checkMiss(http.StatusServiceUnavailable); err != nil {
			t.Fatal(err)
		}
		if !ended {
			return errors.New(s.logTail())
		}
		return nil
	})
}

// checkNoSecrets checks that a backup contains none of the given files of a member.
func checkNoSecrets(t *testing.T, backup string, member *served, names ...string) {
	t.Helper()
	secrets := filesIn(t, member.dir)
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
				t.Errorf("%s contains the %s of %s", path, name, member.name)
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
	dir := workDir(t)
	first := startServed(t, dir, "first", "--allow-private", "--replication", "1")
	live := []*served{first, startServed(t, dir, "second", first.joinFlags()...), startServed(t, dir, "third", first.joinFlags()...)}
	first.awaitOutput(t, "pool list", live[1].Pool, live[2].Pool, "  standby")
	dead, lostEntries, gap := newLedger(t, "dead"), newLedger(t, "loses entries"), newLedger(t, "has a gap")
	ledgers := []*ledger{dead, lostEntries, gap}
	for n, b := range ledgers {
		commandOK(t, "pool", "assign", b.id.String(), live[n%2].Pool, "--data", first.dir)
		b.publish(5)
		b.announce(first.HTTP)
	}
	for _, b := range ledgers {
		eventually(t, "the content is found", func() error { return b.want.check(first.HTTP) })
	}
	denied := newLedger(t, "denied").id.String()
	commandOK(t, "pool", "deny", denied, "--data", first.dir)

	blocks := blocksFor(t, recoveryPage, "TestPoolIsRestored")
	if len(blocks) != 6 {
		t.Fatalf("%s has %d blocks for this test, want 6", recoveryPage, len(blocks))
	}
	backUp, list, restore, found, join, giveUp := blocks[0], blocks[1], blocks[2], blocks[3], blocks[4], blocks[5]
	backup := filepath.Join(dir, "backup")
	args := func(block, data string, replacements ...string) []string {
		replacements = append(replacements, "/var/lib/signpost", data, "/var/backups/pool", backup, "/etc/signpost", first.dir)
		return strings.Fields(strings.NewReplacer(replacements...).Replace(block))[1:]
	}
	commandOK(t, args(backUp, live[2].dir)...)
	for _, s := range live {
		checkNoSecrets(t, backup, s, "join-token", "index-secret", "identity.key")
	}
	dead.leave()
	lostEntries.loseEntries()
	lostEntries.publish(5)
	gap.loseAd()
	gap.publish(5)

	listed := strings.Split(commandOK(t, args(list, "")...).stdout, "\n")
	snapshotID := strings.Fields(listed[0])[0]
	start := func(original *served, block string, replacements ...string) *served {
		line := strings.Fields(listed[slices.IndexFunc(listed, func(line string) bool { return strings.Contains(line, original.ID) })])
		s := &served{dir: original.dir + "-restored"}
		commandOK(t, args(restore, s.dir, "FOLDER", line[len(line)-1], "SNAPSHOT", snapshotID)...)
		flags := []string{"--listen", freeAddr(t), "--listen-pool", freeAddr(t), "--away-for", "0"}
		s.process = spawn(t, dir, filepath.Base(s.dir), append(args(block, s.dir, replacements...), flags...)...)
		s.readyLine = s.ready()
		return s
	}
	founder := start(live[0], found)
	joiner := start(live[1], join, "MEMBER:3002", founder.Pool, "join-token", founder.tokenFile())
	founder.awaitCatchUp(t)
	joiner.awaitCatchUp(t)

	missing := strings.Replace(live[2].Pool, ":", ".not-restored.invalid:", 1)
	joiner.awaitOutput(t, "pool list", missing)
	commandOK(t, args(giveUp, joiner.dir, "MISSING", missing)...)
	for _, s := range []*served{founder, joiner} {
		eventually(t, "the pool is complete", func() error { return s.checkMiss(http.StatusNotFound) })
		for _, b := range ledgers {
			b.want.mustFind(t, s.HTTP, "in the restored pool") // the newer content needs the restored --allow-private
		}
	}
	eventually(t, "the intents apply to the restored machines", func() error {
		intents := filesIn(t, filepath.Join(founder.dir, "assigner"))["intents"]
		if !strings.Contains(intents, denied) || !strings.Contains(intents, joiner.ID) || strings.Contains(intents, live[1].ID) {
			return errors.New(intents)
		}
		return nil
	})

	for _, s := range live {
		if err := s.checkMiss(http.StatusNotFound); err != nil {
			t.Error(err)
		}
		if state := filesIn(t, s.dir)["members.json"] + s.log(); strings.Contains(state, founder.ID) || strings.Contains(state, "another pool") {
			t.Errorf("the restored pool has contacted %s", s.name)
		}
	}

	// A backup with a machine down saves the others, and keeps the last complete one.
	live[2].kill()
	r := command(t, "pool", "snapshot", backup, "--keep", "1", "--data", first.dir)
	if r.code != 1 || !strings.Contains(r.stderr, live[2].Pool) {
		t.Errorf("got exit code %d, want 1 and the address of the machine that is down: %s", r.code, r.stderr)
	}
	if out := commandOK(t, args(list, "")...).stdout; strings.Count(out, "\n") != 5 {
		t.Errorf("want three old and two new snapshots, got:\n%s", out)
	}
}

// TestMachineIsRestoredIntoItsPool restores the machine of the primary assigner from a snapshot whose intents are outdated.
func TestMachineIsRestoredIntoItsPool(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first := startServed(t, dir, "first", "--allow-private")
	second := startServed(t, dir, "second", first.joinFlags()...)
	second.awaitOutput(t, "pool list", second.Pool, "  standby")
	publisher := newLedger(t, "allowed again").id.String()
	commandOK(t, "pool", "deny", publisher, "--data", first.dir)
	backup := filepath.Join(dir, "backup")
	commandOK(t, "snapshot", backup, "--with-keys", "--data", first.dir)
	checkNoSecrets(t, backup, first, "join-token")
	commandOK(t, "pool", "allow", publisher, "--data", first.dir)
	eventually(t, "the second machine has the newer intent", func() error {
		if got, want := filesIn(t, second.dir)["poolstate.json"], filesIn(t, first.dir)["poolstate.json"]; got != want {
			return fmt.Errorf("it has %s, want %s", got, want)
		}
		return nil
	})
	first.kill()

	commandOK(t, "restore", backup, "--data", filepath.Join(dir, "restored"))
	if intents := filesIn(t, filepath.Join(dir, "restored"))["poolstate.json"]; !strings.Contains(intents, publisher) {
		t.Errorf("the restored intents do not name the denied publisher: %s", intents)
	}
	restored := startServed(t, dir, "restored", append(second.joinFlags(), "--allow-private")...)
	eventually(t, "the pool is complete", func() error { return restored.checkMiss(http.StatusNotFound) })
	publishAndFind(t, restored.HTTP, "allowed again")
}

// TestSingleMachineIsRestored checks that the only machine of an index needs no confirmation, unless its snapshot is from a release that
// did not record the machines.
func TestSingleMachineIsRestored(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	original := startServed(t, dir, "original", "--allow-private")
	b := publishAndFind(t, original.HTTP, "single")
	backup := filepath.Join(dir, "backup")
	commandOK(t, "snapshot", backup, "--with-keys", "--data", original.dir)
	bucket := startBucket(t)
	commandOK(t, "pool", "snapshot", bucket, "--with-keys", "--data", original.dir)
	original.kill()

	listed := strings.Fields(commandOK(t, "restore", bucket, "--list").stdout)
	folder := listed[len(listed)-1]
	if r := command(t, "restore", bucket, "--data", filepath.Join(dir, "current")); !strings.Contains(r.stderr, original.ID) {
		t.Errorf("restore without a folder does not name the machine's folder: %s", r.stderr)
	}
	commandOK(t, "restore", folder, "--data", filepath.Join(dir, "current"))
	current := startServed(t, dir, "current")
	eventually(t, "the index is complete", func() error { return current.checkMiss(http.StatusNotFound) })
	b.want.mustFind(t, current.HTTP, "after the restore")

	for name, content := range filesIn(t, filepath.Join(backup, "snapshots")) {
		if manifest, _, hasState := strings.Cut(content, `,"State":`); hasState {
			if err := os.WriteFile(filepath.Join(backup, "snapshots", name), []byte(manifest+"}"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	_, remedy, ok := strings.Cut(commandOK(t, "restore", backup, "--data", filepath.Join(dir, "older")).stderr, "\n  signpost ")
	if !ok {
		t.Fatal("restore has not printed the command that confirms that the pool is complete")
	}
	older := startServed(t, dir, "older", "--allow-private")
	older.awaitCatchUp(t)
	commandOK(t, strings.Fields(remedy)...)
	eventually(t, "the index is complete", func() error { return older.checkMiss(http.StatusNotFound) })
}

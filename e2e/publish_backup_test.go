package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestPublishRestoresBackup makes a publisher restore a backup twice, so that its chain branches from an older advertisement.
// Each time, "publish --wait" must finish, and the content that was published after the backup must still be found. The publisher
// must also be able to move to another indexer like any other.
func TestPublishRestoresBackup(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 2, "--intents", filepath.Join(dir, "intents.txt"))
	data, backup, listen := filepath.Join(dir, "publisher"), filepath.Join(dir, "backup"), harness.FreeAddr(t)
	var all []map[string]any
	run := func(name string, more ...string) *harness.Process {
		t.Helper()
		pub := harness.Spawn(t, dir, name, harness.PublishArgs(data, listen, p.Announce, p.Frontend,
			append([]string{"--wait"}, more...)...)...)
		pub.Event("ended")
		pub.Succeeds()
		all = append(all, pub.Events("added")...)
		for _, added := range all {
			rootIsFound(t, p.Frontend, added)
		}
		return pub
	}
	restore := func() {
		t.Helper()
		if err := os.RemoveAll(data); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(data, os.DirFS(backup)); err != nil {
			t.Fatal(err)
		}
	}
	run("first", writeTree(t, dir, 0))
	if err := os.CopyFS(backup, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	run("lost", writeTree(t, dir, 1))
	last := run("lost too", writeTree(t, dir, 2)).Event("indexed")["head"]
	restore()
	if told := run("restored").Events("behind"); len(told) != 1 || told[0]["last"] != last {
		t.Errorf("the restored publisher is told %v, want that the pool has %v", told, last)
	}
	run("new", writeTree(t, dir, 3))

	// Freeze the publisher's owner, and restore the publisher's backup again. The other indexer takes over, and must continue from an
	// advertisement that is no longer in the chain.
	pub := harness.Spawn(t, dir, "publisher", harness.PublishArgs(data, listen, p.Announce, p.Frontend)...)
	pub.Event("indexed")
	if told := pub.Events("behind"); len(told) > 0 {
		t.Errorf("the publisher is told %v on its new branch", told)
	}
	owners := func() []*harness.Indexer {
		return slices.DeleteFunc(slices.Clone(p.Indexers), func(ix *harness.Indexer) bool { return len(ix.Assigned()) == 0 })
	}
	before := owners()
	if len(before) != 1 {
		t.Fatalf("%d indexers have the publisher", len(before))
	}
	if err := before[0].API().Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "another indexer has taken the publisher over", func() error {
		if now := owners(); !slices.ContainsFunc(now, func(ix *harness.Indexer) bool { return ix != before[0] }) {
			return fmt.Errorf("%d indexers have it", len(now))
		}
		return nil
	})
	pub.Stop()
	restore()
	run("after the handoff", writeTree(t, dir, 4))
	run("and more", writeTree(t, dir, 5))

	// The first owner has content that the publisher no longer serves. Its drain must copy that too.
	if r := p.Command(t, "drain", before[0].ID); r.Code != 0 {
		t.Fatalf("drain: %d %s", r.Code, r.Stderr)
	}
	harness.Eventually(t, "the drained indexer can be removed", func() error {
		if r := p.Command(t, "remove", before[0].ID); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	for _, added := range all {
		rootIsFound(t, p.Others(before[0])[0].Find, added)
	}
}

// TestPublishRepeatedAnnounceRetriesDelayedAd announces an ad whose entries are missing, and announces the same head to the assigner
// again once they are available. The repeated announce must trigger a retry, which the indexer would otherwise make only after a
// minute.
func TestPublishRepeatedAnnounceRetriesDelayedAd(t *testing.T) {
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 1)
	c := harness.NewChain(t, "entries come later")
	mhs := harness.Multihashes("entries come later", 10)
	entries := c.Entries(mhs, 10)[0]
	chunk, err := c.Mem.Block(t.Context(), entries)
	if err != nil {
		t.Fatal(err)
	}
	c.Push(c.Ad("late", entries))
	c.Mem.Delete(entries)
	for tries := range 3 {
		if tries == 2 {
			c.Mem.PutCID(entries, chunk)
		}
		c.Announce(p.Announce)
		harness.Within(t, 40*time.Second, "the entries were asked for", func() error {
			st, err := harness.GetAdStatus(p.Indexers[0].Ingest, c.Head)
			if err == nil && !st.Indexed && (tries == 2 || st.Reason == "") {
				err = fmt.Errorf("%+v", st)
			}
			return err
		})
	}
}

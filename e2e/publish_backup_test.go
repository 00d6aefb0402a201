package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestPublishRestoresBackup makes a publisher restore a backup twice, so that its chain branches from an older advertisement.
// Each time, "publish --wait" must finish, and the content that was published after the backup must still be found. The publisher
// must also be able to move to another indexer like any other.
func TestPublishRestoresBackup(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	p := startPool(t, dir, 2, "--intents", filepath.Join(dir, "intents.txt"))
	data, backup, listen := filepath.Join(dir, "publisher"), filepath.Join(dir, "backup"), freeAddr(t)
	var all []map[string]any
	run := func(name string, more ...string) *process {
		t.Helper()
		pub := spawn(t, dir, name, publishArgs(data, listen, p.announce, p.frontend, append([]string{"--wait"}, more...)...)...)
		pub.event("ended")
		pub.succeeds()
		all = append(all, pub.events("added")...)
		for _, added := range all {
			rootIsFound(t, p.frontend, added)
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
	last := run("lost too", writeTree(t, dir, 2)).event("indexed")["head"]
	restore()
	if told := run("restored").events("behind"); len(told) != 1 || told[0]["last"] != last {
		t.Errorf("the restored publisher is told %v, want that the pool has %v", told, last)
	}
	run("new", writeTree(t, dir, 3))

	// Freeze the publisher's owner, and restore the publisher's backup again. The other indexer takes over, and must continue from an
	// advertisement that is no longer in the chain.
	pub := spawn(t, dir, "publisher", publishArgs(data, listen, p.announce, p.frontend)...)
	pub.event("indexed")
	if told := pub.events("behind"); len(told) > 0 {
		t.Errorf("the publisher is told %v on its new branch", told)
	}
	owners := func() []*indexer {
		return slices.DeleteFunc(slices.Clone(p.indexers), func(ix *indexer) bool { return len(ix.assigned()) == 0 })
	}
	before := owners()
	if len(before) != 1 {
		t.Fatalf("%d indexers have the publisher", len(before))
	}
	if err := before[0].api().Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "another indexer has taken the publisher over", func() error {
		if now := owners(); !slices.ContainsFunc(now, func(ix *indexer) bool { return ix != before[0] }) {
			return fmt.Errorf("%d indexers have it", len(now))
		}
		return nil
	})
	pub.stop()
	restore()
	run("after the handoff", writeTree(t, dir, 4))
	run("and more", writeTree(t, dir, 5))

	// The first owner has content that exists nowhere else, so its drain cannot finish. The pool must explain why.
	spawn(t, dir, "publisher at last", publishArgs(data, listen, p.announce, p.frontend)...).event("indexed")
	if r := p.command(t, "drain", before[0].ID); r.code != 0 {
		t.Fatalf("drain: %d %s", r.code, r.stderr)
	}
	publisher := before[0].roles()[0].Publisher.String()
	eventually(t, "the pool says why the drain does not end", func() error {
		if r := p.command(t, "explain", publisher); !strings.Contains(strings.Join(strings.Fields(r.stdout), " "), "content that the publisher no longer serves") {
			return errors.New(r.stdout)
		}
		return nil
	})
	if r := p.command(t, "remove", before[0].ID); r.code == 0 {
		t.Error("an indexer was removed that has content which no other can fetch")
	}
	for _, added := range all {
		rootIsFound(t, p.frontend, added)
	}
}

// TestPublishRepeatedAnnounceRetriesDelayedAd announces an ad whose entries are missing, and announces the same head to the assigner
// again once they are available. The repeated announce must trigger a retry, which the indexer would otherwise make only after a
// minute.
func TestPublishRepeatedAnnounceRetriesDelayedAd(t *testing.T) {
	t.Parallel()
	p := startPool(t, workDir(t), 1)
	c := newChain(t, "entries come later")
	mhs := multihashes("entries come later", 10)
	entries := c.entries(mhs, 10)[0]
	chunk, err := c.mem.Block(t.Context(), entries)
	if err != nil {
		t.Fatal(err)
	}
	c.push(c.ad("late", entries))
	c.mem.Delete(entries)
	for tries := range 3 {
		if tries == 2 {
			c.mem.PutCID(entries, chunk)
		}
		c.announce(p.announce)
		within(t, 40*time.Second, "the entries were asked for", func() error {
			st, err := getAdStatus(p.indexers[0].Ingest, c.head)
			if err == nil && !st.Indexed && (tries == 2 || st.Reason == "") {
				err = fmt.Errorf("%+v", st)
			}
			return err
		})
	}
}

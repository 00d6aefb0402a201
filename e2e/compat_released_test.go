package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// eachRelease calls the function story in a subtest for each release whose data is in releasedDir. Each subtest gets its own working
// directory.
func eachRelease(t *testing.T, story func(t *testing.T, s releasedSet, dir string)) {
	t.Parallel()
	for _, s := range releasedSets(t) {
		t.Run(filepath.Base(s.dir), func(t *testing.T) {
			t.Parallel()
			dir := harness.WorkDir(t)
			s.unpack(t, "chains", filepath.Join(dir, "chains"))
			story(t, s, dir)
		})
	}
}

// nodeChains names the publishers of the indexer that wrote the "killed", "snapshot" and "mirror" archives in releasedDir.
var nodeChains = []string{"first", "second"}

// goOn extends the chains with new ads, and checks that the indexer finds both the old and the new content.
func (s releasedSet) goOn(t *testing.T, ix *harness.Indexer, chains ...*harness.Chain) {
	t.Helper()
	whole := s.Found["whole"].index(t)
	for _, c := range chains {
		publishTo(whole, c, "published to a new release", 10)
		publishChanges(whole, c, "")
		c.Announce(ix.Ingest)
	}
	for _, c := range chains {
		harness.UntilDone(t, ix.Ingest, c)
	}
	whole.MustFind(t, ix.Find, "after the chains went on")
}

// TestReleasedDataOfKilledIndexerOpens starts the current binary on the data that each release left behind when its indexer was killed. The
// indexer must return the same results, keep its checkpoints, and resume the chains where it left off.
func TestReleasedDataOfKilledIndexerOpens(t *testing.T) {
	eachRelease(t, func(t *testing.T, s releasedSet, dir string) {
		data := filepath.Join(dir, "killed")
		s.unpack(t, "killed", data)
		chains, open := s.comeBack(t, dir, nodeChains, data)
		ix := harness.StartIndexer(t, dir, "killed")
		s.Found["killed"].index(t).MustFind(t, ix.Find, "before a publisher answers")
		for name, mark := range s.Killed {
			if p, err := ix.API().Progress(t.Context(), s.IDs[name]); err != nil || p.Mark != mark {
				t.Errorf("mark of the publisher %s: %+v, %v; want %s", name, p, err, mark)
			}
		}
		harness.CommandOK(t, "store", "check", "--admin", ix.Admin)
		open()
		for _, c := range chains {
			harness.UntilDone(t, ix.Ingest, c)
		}
		s.Found["whole"].index(t).MustFind(t, ix.Find, "after it went on by itself")
		s.goOn(t, ix, chains...)
	})
}

// TestReleasedSnapshotIsRestored restores a snapshot of each release, and checks that the indexer catches up with the chains.
func TestReleasedSnapshotIsRestored(t *testing.T) {
	eachRelease(t, func(t *testing.T, s releasedSet, dir string) {
		place := filepath.Join(dir, "place")
		s.unpack(t, "snapshot", place)
		harness.CommandOK(t, "restore", place, "--data", filepath.Join(dir, "restored"))
		ix := harness.StartIndexer(t, dir, "restored")
		// A restored indexer does not return 404 until its publishers have responded. Mark its store as complete to skip that wait.
		harness.CommandOK(t, "store", "mark-whole", "--admin", ix.Admin)
		s.Found["snapshot"].index(t).MustFind(t, ix.Find, "before a publisher answers")
		s.goOn(t, ix, s.chain(t, dir, "first"), s.chain(t, dir, "second"))
	})
}

// TestReleasedMirrorIsRead checks that an indexer can ingest from the mirror (an archive of ads) that each release wrote. For a chain that
// the mirror has in full, the indexer may ask the publisher only for its head.
func TestReleasedMirrorIsRead(t *testing.T) {
	eachRelease(t, func(t *testing.T, s releasedSet, dir string) {
		mirror := filepath.Join(dir, "mirror")
		s.unpack(t, "mirror", mirror)
		ix := harness.StartIndexer(t, dir, "new", "--mirror-from", mirror)
		c, asked := s.chain(t, dir, "first"), &askedLog{}
		c.Addr = c.Serve(asked.log(ipnihttp.NewHandler(c.Mem)))
		c.Announce(ix.Ingest)
		harness.UntilDone(t, ix.Ingest, c)
		if got := asked.reset(); len(got) != 0 {
			t.Errorf("the publisher was asked for its head and %v", got)
		}
		s.goOn(t, ix, c, s.chain(t, dir, "second"))
	})
}

// TestReleasedFrozenIndexerHandsOff starts an indexer on the data of a frozen indexer that each release wrote. A new indexer must take over
// its publisher, and the frozen indexer's content must still be found.
func TestReleasedFrozenIndexerHandsOff(t *testing.T) {
	eachRelease(t, func(t *testing.T, s releasedSet, dir string) {
		s.unpack(t, "frozen", filepath.Join(dir, "frozen"))
		want := s.Found["frozen"].index(t)
		frozen := harness.StartIndexer(t, dir, "frozen", "--assigned-only")
		want.MustFind(t, frozen.Find, "before a publisher answers")
		if st, err := frozen.API().Status(t.Context()); err != nil || !st.Frozen {
			t.Errorf("status %+v, %v; want frozen", st, err)
		}
		next := harness.StartIndexer(t, dir, "new", "--assigned-only", "--index-secret", filepath.Join(frozen.Dir, "index-secret"))
		p := &harness.Pool{Dir: dir, Indexers: []*harness.Indexer{frozen, next}}
		p.File = harness.WritePool(t, dir, p.Indexers...)
		p.StartAssigner(t, harness.AnyPort)
		p.Frontend = harness.StartFrontend(t, dir, p.File)

		c := s.chain(t, dir, "frozen")
		publishTo(want, c, "published to a new release", 10)
		c.Announce(p.Announce)
		harness.UntilIndexed(t, next.Ingest, c.Head)
		want.MustFind(t, p.Frontend, "after the handoff")
		none := make(harness.Index)
		for mh := range s.Found["frozen"].index(t) {
			none[mh] = nil
		}
		none.MustFind(t, next.Find, "at the new indexer, which need not store the older content again")
	})
}

// TestReleasedPoolResumes restarts a pool from the files of each release. The announce in the assigner's journal must make an
// indexer sync that publisher, one indexer must finish draining, and the other must resume reindexing.
func TestReleasedPoolResumes(t *testing.T) {
	eachRelease(t, func(t *testing.T, s releasedSet, dir string) {
		p := &harness.Pool{Dir: filepath.Join(dir, "pool")}
		s.unpack(t, "pool", p.Dir)
		names := []string{"indexer-1", "indexer-2"}
		chains, open := s.comeBack(t, dir, []string{"drained", "reindexed", "journalled"},
			filepath.Join(p.Dir, names[0]), filepath.Join(p.Dir, names[1]))
		for _, name := range names {
			p.Indexers = append(p.Indexers, harness.StartIndexer(t, p.Dir, name, "--assigned-only"))
		}
		p.File = harness.WritePool(t, p.Dir, p.Indexers...)
		p.StartAssigner(t, harness.AnyPort, poolFiles(p.Dir)...)
		p.Frontend = harness.StartFrontend(t, p.Dir, p.File)
		want := s.Found["pool"].index(t)
		want.MustFind(t, p.Frontend, "before a publisher answers")
		if err := tasksSay(t, p, s.Reindexing+"  running"); err != nil {
			t.Error(err)
		}
		open()

		draining, reindexing := indexerByID(t, p, s.Draining), indexerByID(t, p, s.Reindexing)
		harness.UntilIndexed(t, reindexing.Ingest, chains[2].Head) // only the assigner's journal has an announce for this head
		harness.Eventually(t, "the drained indexer has nothing left", func() error {
			if roles := draining.Roles(); len(roles) > 0 {
				return fmt.Errorf("%+v; the plan:\n%s", roles, p.Command(t, "plan").Stdout)
			}
			return nil
		})
		harness.Eventually(t, "the task is done", func() error { return tasksSay(t, p, s.Reindexing+"  done") })
		for _, c := range chains {
			publishTo(want, c, "published to a new release", 10)
			c.Announce(p.Announce)
			harness.UntilIndexed(t, reindexing.Ingest, c.Head)
		}
		want.MustFind(t, reindexing.Find, "after all that was under way")
		s.eventsGoOn(t, p)
	})
}

// eventsGoOn checks that new events were appended to the release's event log with consecutive sequence numbers.
func (s releasedSet) eventsGoOn(t *testing.T, p *harness.Pool) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(p.Dir, "events.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	last := uint64(0)
	for line := range strings.Lines(string(b)) {
		var e assigner.Event
		if err := json.Unmarshal([]byte(line), &e); err != nil || e.Seq != last+1 {
			t.Fatalf("event %d is followed by %s, %v", last, line, err)
		}
		last = e.Seq
	}
	if last <= uint64(s.Events) {
		t.Errorf("%d events, and there were %d before", last, s.Events)
	}
}

// TestReleasedPublisherResumes runs "signpost publish" on the data of each release. It must keep its identity, serve the
// existing content, and append new content to the same chain.
func TestReleasedPublisherResumes(t *testing.T) {
	eachRelease(t, func(t *testing.T, s releasedSet, dir string) {
		data := filepath.Join(dir, "publisher")
		s.unpack(t, "publisher", data)
		ix := harness.StartIndexer(t, dir, "indexer")
		pub := harness.Spawn(t, dir, "publish", harness.PublishArgs(data, harness.AnyPort, ix.Ingest, ix.Find, writeTree(t, dir, 2))...)
		pub.Event("indexed")
		if id := pub.Event("serving")["id"]; id != s.IDs["publish"].String() {
			t.Errorf("the publisher is %s, and was %s", id, s.IDs["publish"])
		}
		rootIsFound(t, ix.Find, pub.Event("added"))
		for _, root := range s.PublishedRoots {
			held, err := harness.FindJSON(ix.Find, parseCID(t, root))
			if err = errors.Join(err, fetched(t, ix, root)); err != nil || len(held) != 1 {
				t.Errorf("%s of then: held by %q, %v", root, held, err)
			}
		}
		// Stop the indexer first, or the publisher's shutdown waits several seconds for the indexer's unused connection.
		ix.Stop()
	})
}

// fetched uses "signpost find" to fetch a block from a provider and verify it.
func fetched(t *testing.T, ix *harness.Indexer, root string) error {
	t.Helper()
	if r := harness.Command(t, "find", root, "--fetch", "--find", ix.Find); r.Code != 0 {
		return errors.New(r.Stderr)
	}
	return nil
}

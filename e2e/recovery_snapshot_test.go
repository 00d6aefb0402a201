package e2e

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// TestDestroyedNodeIsRestored takes a snapshot during ingestion, kills the indexer and deletes its directory. The restored
// indexer must catch up with the chain automatically, and find every multihash.
func TestDestroyedNodeIsRestored(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	restoreStory(t, dir, filepath.Join(dir, "place"))
}

// TestDestroyedNodeIsRestoredFromABucket is like TestDestroyedNodeIsRestored, but stores the snapshots on an S3 server.
func TestDestroyedNodeIsRestoredFromABucket(t *testing.T) {
	t.Parallel()
	restoreStory(t, workDir(t), startBucket(t))
}

// startBucket starts an S3 server, and returns the URL of an empty backup location.
func startBucket(t *testing.T) string {
	backend := s3mem.New()
	if err := backend.CreateBucket("backup"); err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(srv.Close)
	return "s3://backup/node?endpoint=" + srv.URL
}

// snapshotTaken is the output of "signpost snapshot --json".
type snapshotTaken struct {
	Snapshot           string
	Files, CopiedFiles int
	Bytes, CopiedBytes int64
	Seconds            float64
}

func takeSnapshot(t testing.TB, ix *indexer, place string, flags ...string) (s snapshotTaken) {
	t.Helper()
	out := commandOK(t, append([]string{"snapshot", place, "--json", "--admin", ix.Admin}, flags...)...).stdout
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		t.Fatalf("%s: %v", out, err)
	}
	return s
}

func restoreStory(t *testing.T, dir, place string) {
	c := newChain(t, "restored")
	want := make(index)
	publish := func(from, to int) {
		for n := from; n < to; n++ {
			name := fmt.Sprint("context ", n)
			mhs := multihashes(name, 20)
			c.add(name, mhs)
			want.with(newHolding(c.id, []byte(name), bitswap), mhs)
		}
	}
	ix := startIndexer(t, dir, "node")
	publish(0, 20)
	c.announce(ix.Ingest)
	untilDone(t, ix.Ingest, c)
	commandOK(t, "store", "compact", "--admin", ix.Admin) // ensures that the snapshot includes sstables
	first := takeSnapshot(t, ix, place)
	publish(20, 220)
	c.announce(ix.Ingest)
	second := takeSnapshot(t, ix, place, "--keep", "2") // while the ads are being ingested
	if second.CopiedFiles >= second.Files || second.Snapshot <= first.Snapshot {
		t.Errorf("first %+v, second %+v: want a part of it copied", first, second)
	}
	untilDone(t, ix.Ingest, c)
	publish(220, 240)
	c.remove("context 3")
	want.drop(newHolding(c.id, []byte("context 3"), bitswap), multihashes("context 3", 20))
	c.announce(ix.Ingest)
	untilDone(t, ix.Ingest, c)

	safe := filepath.Join(dir, "safe")
	if err := os.Mkdir(safe, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"identity.key", "index-secret"} {
		b, err := os.ReadFile(filepath.Join(ix.dir, key))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(safe, key), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ix.kill()
	if err := os.RemoveAll(ix.dir); err != nil {
		t.Fatal(err)
	}
	restore := []string{"restore", place, "--data", ix.dir, "--identity", filepath.Join(safe, "identity.key"), "--index-secret"}
	refused(t, "without the index secret", "--index-secret", restore[:len(restore)-1]...)
	other := filepath.Join(dir, "other")
	if err := os.WriteFile(other, make([]byte, 32), 0o600); err != nil {
		t.Fatal(err)
	}
	refused(t, "with another pool's secret", "secret", append(restore, other)...)
	if _, err := os.Stat(ix.dir); err == nil {
		t.Error("what was refused has made the directory")
	}
	restore = append(restore, filepath.Join(safe, "index-secret"))
	commandOK(t, restore...)
	refused(t, "over a data directory", "not empty", restore...)
	commandOK(t, "check", ix.dir)
	ix.restart()
	newer := multihashes("context 239", 20)
	eventually(t, "the restored node has caught up", func() error {
		undecidedOrFound(t, ix.Find, newer)
		return want.check(ix.Find)
	})
	untilDone(t, ix.Ingest, c)
	commandOK(t, "store", "check", "--admin", ix.Admin)
	if third := takeSnapshot(t, ix, place, "--keep", "1"); third.Snapshot <= second.Snapshot {
		t.Errorf("third %+v", third)
	}
	if list := commandOK(t, "restore", place, "--list", "--json").stdout; strings.Count(list, `"Snapshot"`) != 1 {
		t.Errorf("left: %s", list)
	}
}

// undecidedOrFound looks up content that was indexed, and checks that each multihash is either found or reported as inconclusive.
func undecidedOrFound(t testing.TB, base string, mhs []multihash.Multihash) {
	t.Helper()
	c, err := find.NewClient(base, client)
	if err != nil {
		t.Fatal(err)
	}
	b, err := c.FindBatch(t.Context(), mhs)
	if err == nil && len(b.Results)+len(b.Unknown) < len(mhs) {
		t.Fatalf("of %d multihashes that were indexed, %d are found and %d undecided", len(mhs), len(b.Results), len(b.Unknown))
	}
}

func refused(t testing.TB, when, why string, args ...string) {
	t.Helper()
	if r := command(t, args...); r.code == 0 || !strings.Contains(r.stderr, why) {
		t.Errorf("%s: status %d, %s, want a refusal that names %q", when, r.code, r.stderr, why)
	}
}

package e2e

import (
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
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestDestroyedNodeIsRestored takes a snapshot during ingestion, kills the indexer and deletes its directory. The restored
// indexer must catch up with the chain automatically, and find every multihash.
func TestDestroyedNodeIsRestored(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	restoreStory(t, dir, filepath.Join(dir, "place"))
}

// TestDestroyedNodeIsRestoredFromABucket is like TestDestroyedNodeIsRestored, but stores the snapshots on an S3 server.
func TestDestroyedNodeIsRestoredFromABucket(t *testing.T) {
	t.Parallel()
	restoreStory(t, harness.WorkDir(t), startBucket(t))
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

func restoreStory(t *testing.T, dir, place string) {
	c := harness.NewChain(t, "restored")
	want := make(harness.Index)
	publish := func(from, to int) {
		for n := from; n < to; n++ {
			name := fmt.Sprint("context ", n)
			mhs := harness.Multihashes(name, 20)
			c.Add(name, mhs)
			want.With(harness.NewHolding(c.ID, []byte(name), harness.Bitswap), mhs)
		}
	}
	ix := harness.StartIndexer(t, dir, "node")
	publish(0, 20)
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	harness.CommandOK(t, "store", "compact", "--admin", ix.Admin) // ensures that the snapshot includes sstables
	first := harness.TakeSnapshot(t, ix, place)
	publish(20, 220)
	c.Announce(ix.Ingest)
	second := harness.TakeSnapshot(t, ix, place, "--keep", "2", "--without-secret") // while the ads are being ingested
	if second.CopiedFiles >= second.Files || second.Snapshot <= first.Snapshot {
		t.Errorf("first %+v, second %+v: want a part of it copied", first, second)
	}
	harness.UntilDone(t, ix.Ingest, c)
	publish(220, 240)
	c.Remove("context 3")
	want.Drop(harness.NewHolding(c.ID, []byte("context 3"), harness.Bitswap), harness.Multihashes("context 3", 20))
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)

	safe := filepath.Join(dir, "safe")
	if err := os.Mkdir(safe, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"identity.key", "index-secret"} {
		b, err := os.ReadFile(filepath.Join(ix.Dir, key))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(safe, key), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ix.Kill()
	if err := os.RemoveAll(ix.Dir); err != nil {
		t.Fatal(err)
	}
	restore := []string{"restore", place, "--data", ix.Dir, "--identity", filepath.Join(safe, "identity.key"), "--index-secret"}
	refused(t, "without the index secret", "--index-secret", restore[:len(restore)-1]...)
	other := filepath.Join(dir, "other")
	if err := os.WriteFile(other, make([]byte, 32), 0o600); err != nil {
		t.Fatal(err)
	}
	refused(t, "with another pool's secret", "secret", append(restore, other)...)
	if _, err := os.Stat(ix.Dir); err == nil {
		t.Error("what was refused has made the directory")
	}
	restore = append(restore, filepath.Join(safe, "index-secret"))
	harness.CommandOK(t, restore...)
	refused(t, "over a data directory", "not empty", restore...)
	harness.CommandOK(t, "check", ix.Dir)
	ix.Restart()
	newer := harness.Multihashes("context 239", 20)
	harness.Eventually(t, "the restored node has caught up", func() error {
		undecidedOrFound(t, ix.Find, newer)
		return want.Check(ix.Find)
	})
	harness.UntilDone(t, ix.Ingest, c)
	harness.CommandOK(t, "store", "check", "--admin", ix.Admin)
	if third := harness.TakeSnapshot(t, ix, place, "--keep", "1"); third.Snapshot <= second.Snapshot {
		t.Errorf("third %+v", third)
	}
	if list := harness.CommandOK(t, "restore", place, "--list", "--json").Stdout; strings.Count(list, `"Snapshot"`) != 1 {
		t.Errorf("left: %s", list)
	}
}

// undecidedOrFound looks up content that was indexed, and checks that each multihash is either found or reported as inconclusive.
func undecidedOrFound(t testing.TB, base string, mhs []multihash.Multihash) {
	t.Helper()
	c, err := find.NewClient(base, harness.Client)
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
	if r := harness.Command(t, args...); r.Code == 0 || !strings.Contains(r.Stderr, why) {
		t.Errorf("%s: status %d, %s, want a refusal that names %q", when, r.Code, r.Stderr, why)
	}
}

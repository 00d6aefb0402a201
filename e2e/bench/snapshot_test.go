package bench

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestBenchSnapshot measures a snapshot to a directory, a second snapshot of the unchanged store, and a restore. As a baseline for the
// speed of the disk, it also measures cp -r and sync of the same store. It runs only with SIGNPOST_BENCH=1.
func TestBenchSnapshot(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	dir := harness.WorkDir(t)
	chain := benchCase{"snapshot", 1, 120, harness.BenchChunks, harness.BenchChunkSize, 0, benchCases[0].codec}.chain(t, 0)
	ix := harness.StartIndexer(t, dir, "indexer", "--store-memory", "512MiB")
	chain.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, chain.Chain)
	harness.CommandOK(t, "store", "compact", "--admin", ix.Admin)
	place := filepath.Join(dir, "place")
	first := harness.TakeSnapshot(t, ix, place)
	again := harness.TakeSnapshot(t, ix, place)
	ix.Stop()
	rate := func(bytes int64, seconds float64) float64 { return float64(bytes) / seconds / 1e6 }
	copied := func(from, to string) float64 {
		start := time.Now()
		if out, err := exec.Command("cp", "-r", from, to).CombinedOutput(); err != nil {
			t.Fatalf("cp: %v\n%s", err, out)
		}
		if out, err := exec.Command("sync", "-f", to).CombinedOutput(); err != nil {
			t.Fatalf("sync: %v\n%s", err, out)
		}
		return time.Since(start).Seconds()
	}
	cp := copied(filepath.Join(ix.Dir, "store"), filepath.Join(dir, "cp"))
	var restored harness.SnapshotTaken
	out := harness.CommandOK(t, "restore", place, "--data", filepath.Join(dir, "restored"),
		"--index-secret", filepath.Join(ix.Dir, "index-secret"), "--json").Stdout
	if err := json.Unmarshal([]byte(out), &restored); err != nil {
		t.Fatal(err)
	}
	cp2 := copied(filepath.Join(dir, "restored", "store"), filepath.Join(dir, "cp2"))
	t.Logf("\n| of %d MB in %d files | MB/s | s |\n|---|---|---|\n| snapshot | %.0f | %.2f |\n| again, %d bytes new | | %.2f |\n| cp -r and sync | %.0f | %.2f |\n"+
		"| restore | %.0f | %.2f |\n| cp -r and sync | %.0f | %.2f |",
		first.Bytes/1e6, first.Files, rate(first.CopiedBytes, first.Seconds), first.Seconds, again.CopiedBytes, again.Seconds,
		rate(first.Bytes, cp), cp, rate(restored.Bytes, restored.Seconds), restored.Seconds, rate(restored.Bytes, cp2), cp2)
}

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// losePostings stops the indexers, corrupts their postings (the stored index entries) on disk, and repairs the stores. Afterwards, each
// lacks some postings and reports that loss. All are damaged before the first starts again, so none can restore them from another.
func losePostings(t *testing.T, indexers []*harness.Indexer) {
	t.Helper()
	for _, ix := range indexers {
		harness.CommandOK(t, "store", "compact", "--admin", ix.Admin)
		ix.Stop()
		corruptPostings(t, ix)
	}
	for _, ix := range indexers {
		ix.Restart()
		harness.CommandOK(t, "store", "repair", "--admin", ix.Admin)
		if n, err := ix.API().Node(t.Context()); err != nil || n.LostShare == 0 {
			t.Fatalf("%s has lost %v after a repair, %v", ix.Name, n.LostShare, err)
		}
	}
}

func corruptPostings(t *testing.T, ix *harness.Indexer) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(ix.Dir, "store", "postings", "buckets", "*.sst"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no tables: %v", err)
	}
	largest, size := "", int64(0)
	for _, file := range files {
		if st, err := os.Stat(file); err == nil && st.Size() > size {
			largest, size = file, st.Size()
		}
	}
	b, err := os.ReadFile(largest)
	if err != nil {
		t.Fatal(err)
	}
	for n := range 64 { // corrupt the middle of the table, which holds postings rather than table metadata
		b[len(b)/2+n] ^= 0x55
	}
	if err := os.WriteFile(largest, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestReindexRestoresContentLostInRepair reindexes a pool in which both indexers have lost postings. The indexers must be reindexed one at
// a time and marked as complete, even though the assigner is killed during the first reindex. Afterwards, both must find every multihash.
func TestReindexRestoresContentLostInRepair(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 2, "--replication", "2", "--intents", filepath.Join(dir, "intents.txt"),
		"--listen-admin", harness.FreeAddr(t))
	b := harness.NewLedger(t, "of a damaged pool")
	for range 5 {
		b.Publish(2000)
	}
	b.Announce(p.Announce)
	p.TwoCopies(t, []*harness.Ledger{b})
	losePostings(t, p.Indexers)
	if b.Want.Check(p.Indexers[0].Find) == nil {
		t.Fatal("nothing is lost")
	}
	harness.Eventually(t, "the assigner knows that both are damaged", func() error {
		a, err := harness.Get(p.Announce+assigner.PoolPath, "")
		if n := strings.Count(string(a.Body), "LostShare"); err != nil || n != 2 {
			return fmt.Errorf("%d are, %w", n, err)
		}
		return nil
	})
	// An indexer that has the advertisements in its log need not fetch them again, but every indexer needs their entries.
	entries := b.Entries(b.Ads[0].Multihashes, 1000)[0]
	reached := b.Gate.Close(entries.String())
	cmd := harness.Spawn(t, dir, "reindex-1", "pool", "reindex", "--admin", p.Admin, "--then-mark-whole", "--reason", "damage")
	b.Await(reached)
	harness.Eventually(t, "the first one is at it", func() error { return tasksSay(t, p, p.Indexers[0].ID+"  running") })
	p.Assigner.Kill()
	p.RestartAssigner(t)
	harness.Eventually(t, "it is known again how far it is", func() error {
		return tasksSay(t, p, "reindex-1  running", p.Indexers[0].ID+"  running", "1 publisher left to reprocess", p.Indexers[1].ID+"  pending")
	})
	if n, err := p.Indexers[1].API().Node(t.Context()); err != nil || n.Reindexing == nil || *n.Reindexing != 0 {
		t.Errorf("the second one is at it, too: %+v, %v", n.Reindexing, err)
	}
	b.Gate.LetGo()
	cmd.Succeeds()
	if log := cmd.Log(); !strings.Contains(log, "reindex-1: 2 indexers") || !strings.Contains(log, "reindex-1 is done") {
		t.Errorf("the command says %s", log)
	}
	for _, ix := range p.Indexers {
		b.Want.MustFind(t, ix.Find, "after the re-index")
		if err := harness.Miss(ix.Find, harness.Multihashes("nobody has it", 1)[0], http.StatusNotFound, ""); err != nil {
			t.Error(err)
		}
		if n, err := ix.API().Node(t.Context()); err != nil || n.LostShare != 0 {
			t.Errorf("%s is not whole: %v, %v", ix.Name, n.LostShare, err)
		}
	}
}

// tasksSay returns nil if the output of "signpost pool tasks" contains all words.
func tasksSay(t *testing.T, p *harness.Pool, words ...string) error {
	t.Helper()
	out := harness.Command(t, "pool", "tasks", "--admin", p.Admin)
	for _, w := range words {
		if !strings.Contains(out.Stdout, w) {
			return fmt.Errorf("tasks lack %q:\n%s%s", w, out.Stdout, out.Stderr)
		}
	}
	return nil
}

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// damageFiles changes the start of every file of an indexer's store that matches a pattern.
func damageFiles(t *testing.T, ix *harness.Indexer, pattern string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(ix.Dir, "store", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for i := range min(64, len(data)) {
			data[i] ^= 0x55
		}
		if err := os.WriteFile(file, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDamagedStoreIsReplaced damages the rows database of one of two indexers that have the content of a dead publisher. The indexer
// must get that content back from the other replica, without help from an operator or a process supervisor.
func TestDamagedStoreIsReplaced(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*testing.T, *harness.Indexer){
		"while it runs": func(t *testing.T, ix *harness.Indexer) {
			damageFiles(t, ix, "rows/*.sst")
			// The exit code is ignored: the check either fails or is interrupted by the indexer's restart.
			harness.Command(t, "store", "check", "--admin", ix.Admin)
		},
		"while it is stopped": func(t *testing.T, ix *harness.Indexer) {
			ix.Stop()
			damageFiles(t, ix, "rows/MANIFEST-*")
			ix.Restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := &harness.Pool{Dir: harness.WorkDir(t)}
			secret := filepath.Join(p.Dir, "index-secret")
			for _, name := range []string{"damaged", "sound"} {
				p.Indexers = append(p.Indexers, harness.StartIndexer(t, p.Dir, name, "--assigned-only", "--index-secret", secret))
			}
			p.File = harness.WritePool(t, p.Dir, p.Indexers...)
			p.StartAssigner(t, harness.FreeAddr(t), "--replication", "2")
			damaged := p.Indexers[0]

			publisher, want := newLeaver(t, "of a replaced store"), harness.Index{}
			publisher.publish(want, "first")
			publisher.publish(want, "second")
			publisher.Announce(p.Announce)
			for _, ix := range p.Indexers {
				harness.UntilDone(t, ix.Ingest, publisher.Chain)
			}
			publisher.leave()
			harness.CommandOK(t, "store", "compact", "--admin", damaged.Admin)

			damage(t, damaged)
			harness.Eventually(t, "the indexer has replaced its store", func() error {
				if !strings.Contains(damaged.Log(), "moved damaged files aside") {
					return errors.New("it has not logged that")
				}
				return nil
			})
			harness.Eventually(t, "the indexer has its content again", func() error { return want.Check(damaged.Find) })
			if kept, err := filepath.Glob(filepath.Join(damaged.Dir, "quarantine", "*")); err != nil || len(kept) != 1 {
				t.Errorf("got the quarantined stores %v, %v; want one", kept, err)
			}
		})
	}
}

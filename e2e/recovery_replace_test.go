package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

// damageFiles changes the start of every file of an indexer's store that matches a pattern.
func damageFiles(t *testing.T, ix *indexer, pattern string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(ix.dir, "store", pattern))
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
	for name, damage := range map[string]func(*testing.T, *indexer){
		"while it runs": func(t *testing.T, ix *indexer) {
			damageFiles(t, ix, "rows/*.sst")
			// The exit code is ignored: the check either fails or is interrupted by the indexer's restart.
			command(t, "store", "check", "--admin", ix.Admin)
		},
		"while it is stopped": func(t *testing.T, ix *indexer) {
			ix.stop()
			damageFiles(t, ix, "rows/MANIFEST-*")
			ix.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := &pool{dir: workDir(t)}
			secret := filepath.Join(p.dir, "index-secret")
			for _, name := range []string{"damaged", "sound"} {
				p.indexers = append(p.indexers, startIndexer(t, p.dir, name, "--assigned-only", "--index-secret", secret))
			}
			p.file = writePool(t, p.dir, p.indexers...)
			p.startAssigner(t, freeAddr(t), "--replication", "2")
			damaged := p.indexers[0]

			publisher, want := newLeaver(t, "of a replaced store"), index{}
			publisher.publish(want, "first")
			publisher.publish(want, "second")
			publisher.announce(p.announce)
			for _, ix := range p.indexers {
				untilDone(t, ix.Ingest, publisher.chain)
			}
			publisher.leave()
			commandOK(t, "store", "compact", "--admin", damaged.Admin)

			damage(t, damaged)
			damaged.logs(0, "moved damaged files aside")
			eventually(t, "the indexer has its content again", func() error { return want.check(damaged.Find) })
			if kept, err := filepath.Glob(filepath.Join(damaged.dir, "quarantine", "*")); err != nil || len(kept) != 1 {
				t.Errorf("got the quarantined stores %v, %v; want one", kept, err)
			}
		})
	}
}

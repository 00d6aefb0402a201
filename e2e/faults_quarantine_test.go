package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestDamagedNodeComesBackFromQuarantine corrupts files of the store while the indexer is stopped. "signpost check" must name the damaged
// part of the store, and with --quarantine must move it aside so that the indexer can start. The indexer must then reindex the missing
// content automatically, until every multihash is found.
func TestDamagedNodeComesBackFromQuarantine(t *testing.T) {
	t.Parallel()
	for name, tables := range map[string]string{"postings": "postings/buckets/*.sst", "rows": "rows/MANIFEST-*"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := harness.WorkDir(t)
			c, want := harness.NewChain(t, "damaged "+name), make(harness.Index)
			for n := range 10 {
				mhs := harness.Multihashes(fmt.Sprint(name, n), 100)
				c.Add(fmt.Sprint(n), mhs)
				want.With(harness.NewHolding(c.ID, []byte(fmt.Sprint(n)), harness.Bitswap), mhs)
			}
			ix := harness.StartIndexer(t, dir, "node")
			c.Announce(ix.Ingest)
			harness.UntilDone(t, ix.Ingest, c)
			harness.CommandOK(t, "store", "compact", "--admin", ix.Admin)
			mustExit(t, 2, "check", ix.Dir) // the command must refuse to check the directory of a running indexer
			ix.Stop()
			mustExit(t, 0, "check", ix.Dir)
			files, err := filepath.Glob(filepath.Join(ix.Dir, "store", filepath.FromSlash(tables)))
			if err != nil || len(files) == 0 {
				t.Fatalf("no %s: %v", tables, err)
			}
			for _, file := range files {
				b, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				for n := range min(len(b), 64) {
					b[len(b)-1-n] ^= 0x55
				}
				if err := os.WriteFile(file, b, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if out := mustExit(t, 1, "check", ix.Dir); !strings.Contains(out, name) {
				t.Errorf("check says %q, which does not name %s", out, name)
			}
			out := mustExit(t, 1, "check", ix.Dir, "--quarantine")
			if told := strings.Contains(out, c.ID.String()) || strings.Contains(out, "nothing is lost"); !told || !strings.Contains(out, "quarantined") {
				t.Errorf("quarantine says %q, which neither names the publisher nor says that nothing is lost", out)
			}
			ix.Restart()
			harness.Eventually(t, "all is found again", func() error { return want.Check(ix.Find) })
			harness.UntilDone(t, ix.Ingest, c)
			harness.Eventually(t, "it is whole", func() error {
				if r := harness.Command(t, "store", "mark-whole", "--admin", ix.Admin); r.Code != 0 {
					return errors.New(r.Stderr)
				}
				return nil
			})
			harness.CommandOK(t, "store", "check", "--admin", ix.Admin)
			ix.Stop()
			mustExit(t, 0, "check", ix.Dir)
		})
	}
}

func mustExit(t testing.TB, code int, args ...string) (stdout string) {
	t.Helper()
	r := harness.Command(t, args...)
	if r.Code != code {
		t.Errorf("signpost %s: status %d, want %d\n%s%s", strings.Join(args, " "), r.Code, code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

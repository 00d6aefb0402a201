package e2e

import (
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestSigtermEndsCleanly checks that each daemon exits with code 0 soon after SIGTERM, and prints nothing on stdout except its
// ready line. The other tests stop their processes the same way.
func TestSigtermEndsCleanly(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	file := harness.WritePool(t, dir, harness.StartIndexer(t, dir, "member", "--assigned-only"))
	daemons := map[string][]string{
		"indexer": {"indexer", "--data", filepath.Join(dir, "indexer-data"), "--listen-find", harness.AnyPort,
			"--listen-ingest", harness.AnyPort,
			"--listen-admin", harness.AnyPort, "--listen-p2p", harness.AnyPort, "--listen-metrics", harness.AnyPort, "--freeze-at", "-1"},
		"assigner": {"assigner", "--listen", harness.AnyPort, "--pool", file, "--listen-p2p", harness.AnyPort,
			"--listen-metrics", harness.AnyPort,
			"--listen-admin", harness.AnyPort, "--intents", filepath.Join(dir, "intents"), "--events", filepath.Join(dir, "events")},
		"frontend": {"frontend", "--listen", harness.AnyPort, "--pool", file, "--listen-metrics", harness.AnyPort},
		"dev": {"dev", "--data", filepath.Join(dir, "dev-data"), "--listen", harness.AnyPort, "--listen-announce", harness.AnyPort,
			"--indexers", "3"},
	}
	for name, args := range daemons {
		t.Run(name, func(t *testing.T) {
			p := harness.Spawn(t, dir, name, args...)
			r := p.AwaitReady()
			if name != "dev" {
				if a := harness.MustGet(t, r.Metrics+"/metrics", ""); a.Status != 200 || len(a.Body) == 0 {
					t.Errorf("metrics at %s: status %d, %d bytes", r.Metrics, a.Status, len(a.Body))
				}
			} else if len(r.Indexers) != 3 {
				t.Errorf("dev --indexers 3 has %d", len(r.Indexers))
			}
			p.Stop()
			if lines := p.Lines.All(); len(lines) != 1 {
				t.Errorf("%d lines on stdout, want the ready line alone: %q", len(lines), lines)
			}
		})
	}
	t.Run("publish", func(t *testing.T) {
		p := harness.Spawn(t, dir, "publish", harness.PublishArgs(filepath.Join(dir, "publisher"), harness.AnyPort, "none", "none",
			writeTree(t, dir, 0))...)
		p.Event("waiting")
		p.Stop()
	})
}

// TestSigtermInTheMiddleOfASync checks that an indexer also exits cleanly while it is waiting for a publisher, and that it
// resumes after a restart without another announce.
func TestSigtermInTheMiddleOfASync(t *testing.T) {
	t.Parallel()
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer")
	c := harness.NewChain(t, "slow")
	mhs := harness.Multihashes("slow", 4000)
	links := c.Entries(mhs, 1000)
	c.Push(c.Ad("slow", links[0]))
	reached := c.Gate.Close(links[2].String())
	c.Announce(ix.Ingest)
	c.Await(reached)
	ix.Stop()
	c.Gate.LetGo()
	ix.Restart()
	harness.UntilDone(t, ix.Ingest, c)
	make(harness.Index).With(harness.NewHolding(c.ID, []byte("slow"), harness.Bitswap), mhs).MustFind(t, ix.Find, "after the restart")
}

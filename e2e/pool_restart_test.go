package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// startRestarted starts a pool with two indexers and two replicas, an assigner, and four frontends. Two frontends have the index
// secret, with which they keep fingerprints of the indexers' multihashes, one in memory and one on disk. The other two frontends do
// not have the secret.
func startRestarted(t *testing.T) (p *harness.Pool, frontends []string) {
	t.Helper()
	dir := harness.WorkDir(t)
	secret := []string{"--index-secret", filepath.Join(dir, "index-secret")}
	p = &harness.Pool{Dir: dir}
	for n := range 2 {
		p.Indexers = append(p.Indexers, harness.StartIndexer(t, dir, fmt.Sprint("indexer-", n+1), append(secret, "--assigned-only")...))
	}
	p.File = harness.WritePool(t, dir, p.Indexers...)
	p.StartAssigner(t, harness.FreeAddr(t), "--replication", "2")
	for name, flags := range map[string][]string{
		"asks-all": {"--assigner", p.Announce}, "pool-file": {"--pool", p.File}, "keys": append(secret, "--assigner", p.Announce),
		"keys-on-disk": append(secret, "--assigner", p.Announce, "--filter-dir", filepath.Join(dir, "keys")),
	} {
		frontends = append(frontends, harness.Spawn(t, dir, name,
			append([]string{"frontend", "--listen", harness.AnyPort, "--drain-for", "0s"}, flags...)...).AwaitReady().HTTP)
	}
	var ledgers []*harness.Ledger
	for n := range 4 {
		b := harness.NewLedger(t, fmt.Sprint("of a restart ", n))
		for range 3 {
			b.Publish(8)
		}
		b.Announce(p.Announce)
		ledgers = append(ledgers, b)
	}
	p.TwoCopies(t, ledgers)
	return p, frontends
}

// settled waits until all frontends answer a miss with 404, which shows that they can reach enough indexers.
func settled(t *testing.T, frontends []string) {
	t.Helper()
	for _, base := range frontends {
		harness.Eventually(t, "an answer of all", func() error {
			return harness.Miss(base, harness.Multihashes("nobody has it", 1)[0], http.StatusNotFound, "")
		})
	}
}

// TestGracefulShutdownIsBounded checks that an indexer's graceful shutdown finishes in bounded time even if the assigner is down,
// and that a second signal ends it immediately.
func TestGracefulShutdownIsBounded(t *testing.T) {
	// This test is not parallel, because it checks a time limit.
	p, frontends := startRestarted(t)
	settled(t, frontends)
	first, second := p.Indexers[0], p.Indexers[1]
	p.Assigner.Kill()
	began := time.Now()
	first.Stop()
	if took := time.Since(began); took > 9*time.Second {
		t.Errorf("without an assigner it has left after %v", took)
	}
	settled(t, frontends)
	first.Launch()
	first.Signal(syscall.SIGTERM) // the signal arrives while the indexer is still starting
	<-first.Daemon.Exited()
	first.Restart()
	settled(t, frontends)
	second.Signal(syscall.SIGTERM)
	untilShuttingDown(t, second.Find)
	began = time.Now()
	second.Stop()
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("after a second signal it has left after %v", took)
	}
}

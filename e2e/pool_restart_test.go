package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// startRestarted starts a pool with two indexers and two replicas, an assigner, and four frontends. Two frontends have the index
// secret, with which they keep fingerprints of the indexers' multihashes, one in memory and one on disk. The other two frontends do
// not have the secret.
func startRestarted(t *testing.T) (p *pool, frontends []string) {
	t.Helper()
	dir := workDir(t)
	secret := []string{"--index-secret", filepath.Join(dir, "index-secret")}
	p = &pool{dir: dir}
	for n := range 2 {
		p.indexers = append(p.indexers, startIndexer(t, dir, fmt.Sprint("indexer-", n+1), append(secret, "--assigned-only")...))
	}
	p.file = writePool(t, dir, p.indexers...)
	p.startAssigner(t, freeAddr(t), "--replication", "2")
	for name, flags := range map[string][]string{
		"asks-all": {"--assigner", p.announce}, "pool-file": {"--pool", p.file}, "keys": append(secret, "--assigner", p.announce),
		"keys-on-disk": append(secret, "--assigner", p.announce, "--filter-dir", filepath.Join(dir, "keys")),
	} {
		frontends = append(frontends, spawn(t, dir, name, append([]string{"frontend", "--listen", anyPort, "--drain-for", "0s"}, flags...)...).ready().HTTP)
	}
	var ledgers []*ledger
	for n := range 4 {
		b := newLedger(t, fmt.Sprint("of a restart ", n))
		for range 3 {
			b.publish(8)
		}
		b.announce(p.announce)
		ledgers = append(ledgers, b)
	}
	p.twoCopies(t, ledgers)
	return p, frontends
}

// settled waits until all frontends answer a miss with 404, which shows that they can reach enough indexers.
func settled(t *testing.T, frontends []string) {
	t.Helper()
	for _, base := range frontends {
		eventually(t, "an answer of all", func() error { return miss(base, multihashes("nobody has it", 1)[0], http.StatusNotFound, "") })
	}
}

// TestGracefulShutdownIsBounded checks that an indexer's graceful shutdown finishes in bounded time even if the assigner is down,
// and that a second signal ends it immediately.
func TestGracefulShutdownIsBounded(t *testing.T) {
	// This test is not parallel, because it checks a time limit.
	p, frontends := startRestarted(t)
	settled(t, frontends)
	first, second := p.indexers[0], p.indexers[1]
	p.assigner.kill()
	began := time.Now()
	first.stop()
	if took := time.Since(began); took > 9*time.Second {
		t.Errorf("without an assigner it has left after %v", took)
	}
	settled(t, frontends)
	first.launch()
	first.signal(syscall.SIGTERM) // the signal arrives while the indexer is still starting
	<-first.daemon.Exited()
	first.restart()
	settled(t, frontends)
	second.signal(syscall.SIGTERM)
	untilShuttingDown(t, second.Find)
	began = time.Now()
	second.stop()
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("after a second signal it has left after %v", took)
	}
}

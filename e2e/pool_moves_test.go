package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/multiformats/go-multihash"
)

// startSharing starts a pool of n indexers that share the index secret, with a frontend that has their
// keys on disk. flags are added to those of all processes.
func startSharing(t *testing.T, n int, flags ...string) *pool {
	t.Helper()
	dir := workDir(t)
	p := &pool{dir: dir}
	secret := append([]string{"--index-secret", filepath.Join(dir, "secret")}, flags...)
	for i := range n {
		p.indexers = append(p.indexers, startIndexer(t, dir, fmt.Sprint("indexer-", i+1), append([]string{"--assigned-only"}, secret...)...))
	}
	p.file = writePool(t, dir, p.indexers...)
	p.startAssigner(t, freeAddr(t), append([]string{"--intents", filepath.Join(dir, "intents.txt")}, flags...)...)
	p.frontend = spawn(t, dir, "frontend", append([]string{"frontend", "--listen", anyPort, "--assigner", p.announce, "--listen-metrics", anyPort,
		"--filter-dir", filepath.Join(dir, "filters"), "--filter-memory", "1MiB"}, secret...)...).ready().HTTP
	return p
}

// drained has an indexer drained, and waits until it has nothing left.
func (p *pool) drained(t *testing.T, ix *indexer) {
	t.Helper()
	if r := p.command(t, "drain", ix.ID, "--reason", "its disk is needed"); r.code != 0 {
		t.Fatalf("drain: %d %s", r.code, r.stderr)
	}
	eventually(t, "the drained indexer has nothing left", func() error {
		if roles := ix.roles(); len(roles) > 0 {
			return fmt.Errorf("%d publishers left, the first %+v; the plan:\n%s", len(roles), roles[0], p.command(t, "plan").stdout)
		}
		return nil
	})
}

// TestACopyOutlivesKills: both indexers are killed in the middle of a copy, which goes on. No lookup
// says 404 for what there is.
func TestACopyOutlivesKills(t *testing.T) {
	t.Parallel()
	p := startSharing(t, 2)
	b := newLedger(t, "much, and gone")
	for range 4 {
		b.publish(250_000)
	}
	b.announce(p.announce)
	from := p.owner(t, b.id)
	untilDone(t, from.Ingest, b.chain)
	b.leave()
	to := p.others(from)[0]

	var ended atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for n := 0; !ended.Load(); n++ {
			if err := notMissed(p.frontend, b.ads[n%4].mhs[n*997%250_000]); err != nil {
				t.Error(err)
			}
		}
	})
	if r := p.command(t, "drain", from.ID); r.code != 0 {
		t.Fatalf("drain: %d %s", r.code, r.stderr)
	}
	for _, ix := range []*indexer{to, from, to} {
		eventually(t, "a copy is under way", func() error {
			node, err := to.api().Node(t.Context())
			if err == nil && (len(node.Copies) == 0 || node.Copies[0].Multihashes == 0) && len(from.roles()) > 0 {
				err = errors.New("it is not")
			}
			return err
		})
		ix.kill()
		ix.restart()
	}
	p.drained(t, from)
	ended.Store(true)
	wg.Wait()
	from.stop()
	p.indexers = []*indexer{to}
	if r := p.command(t, "remove", from.ID); r.code != 0 {
		t.Fatalf("remove: %d %s", r.code, r.stderr)
	}
	b.want.some(20_000).mustFind(t, to.Find, "in the end")
}

// notMissed is an error if a lookup says 404.
func notMissed(base string, mh multihash.Multihash) error {
	a, err := get(base+"/multihash/"+mh.B58String(), asJSON)
	if err == nil && a.status == http.StatusNotFound {
		return fmt.Errorf("%s is not found", mh.B58String())
	}
	return nil
}

package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

// TestFrontendsShareTheKeys: each of three frontends knows a third of the pool's keys, and each
// finds everything, also when one of them is killed. An absent key reaches hardly any indexer.
func TestFrontendsShareTheKeys(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	secret := filepath.Join(dir, "secret")
	var indexers []*indexer
	var ledgers []*ledger
	want := make(index)
	for n := range 2 {
		ix := startIndexer(t, dir, fmt.Sprint("indexer-", n), "--index-secret", secret, "--allow-private")
		l := newLedger(t, fmt.Sprint("publisher ", n))
		for range 10 {
			l.publish(100)
		}
		l.announce(ix.Ingest)
		untilDone(t, ix.Ingest, l.chain)
		for mh, held := range l.want {
			want[mh] = held
		}
		indexers, ledgers = append(indexers, ix), append(ledgers, l)
	}
	file := writePool(t, dir, indexers...)
	var addrs, urls []string
	for range 3 {
		addr := freeAddr(t)
		addrs, urls = append(addrs, addr), append(urls, "http://"+addr)
	}
	var frontends []*process
	for n, addr := range addrs {
		frontends = append(frontends, spawn(t, dir, fmt.Sprint("frontend-", n), "frontend", "--listen", addr, "--pool", file,
			"--index-secret", secret, "--listen-metrics", anyPort, "--frontends", strings.Join(urls, ",")))
	}
	eventually(t, "each frontend has some of the keys", func() error {
		sum := 0.0
		for n, fe := range frontends {
			a, err := get(fe.ready().Metrics+"/metrics", "")
			if err != nil {
				return err
			}
			keys := metric(t, a.body, "signpost_filter_keys")
			if sum += keys; keys > 1000 || metric(t, a.body, "signpost_filter_backends") != 2 {
				return fmt.Errorf("frontend %d has %.0f keys", n, keys)
			}
		}
		if sum < 1950 || sum > 2050 { // some keys have the same value in a set, and are one there
			return fmt.Errorf("all frontends have %.0f keys", sum)
		}
		return nil
	})
	for n, u := range urls {
		want.mustFind(t, u, fmt.Sprint("at frontend ", n))
	}
	before := findsOf(t, indexers[0]) + findsOf(t, indexers[1])
	absent := multihashes("of no third", 300)
	for n, mh := range absent {
		if err := miss(urls[n%3], mh, http.StatusNotFound, ""); err != nil {
			t.Fatal(err)
		}
	}
	if asked := findsOf(t, indexers[0]) + findsOf(t, indexers[1]) - before; asked > 30 {
		t.Errorf("%d absent keys reached the indexers %.0f times", len(absent), asked)
	}
	frontends[2].kill()
	client.CloseIdleConnections()
	for _, u := range urls[:2] {
		want.mustRecover(t, u, "without a frontend")
	}
	ledgers[0].publish(100)
	ledgers[0].announce(indexers[0].Ingest)
	untilDone(t, indexers[0].Ingest, ledgers[0].chain)
	ledgers[0].want.mustFind(t, urls[0], "after an advertisement")
}

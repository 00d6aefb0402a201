package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// TestRestoreFromReplicaNeedsNoPublisher restores one of two replicas from an old snapshot after the publisher has gone offline. With
// no further action by an operator, the restored indexer must catch up from the other replica, and misses must return 404 again.
func TestRestoreFromReplicaNeedsNoPublisher(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	secret := filepath.Join(dir, "secret")
	c := newChain(t, "gone after a snapshot")
	var gone atomic.Bool
	handler := ipnisync.NewHandler(c.mem)
	c.addr = c.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		handler.ServeHTTP(w, r)
	}))
	lost := startIndexer(t, dir, "lost", "--assigned-only", "--index-secret", secret)
	other := startIndexer(t, dir, "other", "--assigned-only", "--index-secret", secret)
	p := &pool{dir: dir, file: writePool(t, dir, lost, other)}
	p.startAssigner(t, freeAddr(t), "--replication", "2")
	frontend := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--assigner", p.announce).ready().HTTP
	want := make(index).with("", multihashes("never published", 1))
	publish := func(context string) {
		c.add(context, multihashes(context, 5))
		want.with(newHolding(c.id, []byte(context), bitswap), multihashes(context, 5))
	}
	indexEverywhere := func() {
		c.announce(p.announce)
		untilDone(t, lost.Ingest, c)
		untilDone(t, other.Ingest, c)
	}
	publish("kept")
	publish("withdrawn")
	indexEverywhere()
	backup := filepath.Join(dir, "backup")
	commandOK(t, "snapshot", backup, "--with-keys", "--index-secret", secret, "--admin", lost.Admin)
	c.remove("withdrawn")
	want.with("", multihashes("withdrawn", 5))
	publish("new")
	indexEverywhere()
	gone.Store(true)

	lost.kill()
	if err := os.RemoveAll(lost.dir); err != nil {
		t.Fatal(err)
	}
	commandOK(t, "restore", backup, "--data", lost.dir, "--index-secret", secret)
	lost.restart()
	for _, base := range []string{lost.Find, frontend} {
		eventually(t, base+" is up to date", func() error { return want.check(base) })
	}
}

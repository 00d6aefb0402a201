package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// TestRestoreFromReplicaNeedsNoPublisher restores one of two replicas from an old snapshot after the publisher has gone offline. With
// no further action by an operator, the restored indexer must catch up from the other replica, and misses must return 404 again.
func TestRestoreFromReplicaNeedsNoPublisher(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	secret := filepath.Join(dir, "secret")
	c := harness.NewChain(t, "gone after a snapshot")
	var gone atomic.Bool
	handler := ipnihttp.NewHandler(c.Mem)
	c.Addr = c.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		handler.ServeHTTP(w, r)
	}))
	lost := harness.StartIndexer(t, dir, "lost", "--assigned-only", "--index-secret", secret)
	other := harness.StartIndexer(t, dir, "other", "--assigned-only", "--index-secret", secret)
	p := &harness.Pool{Dir: dir, File: harness.WritePool(t, dir, lost, other)}
	p.StartAssigner(t, harness.FreeAddr(t), "--replication", "2")
	frontend := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--assigner", p.Announce).AwaitReady().HTTP
	want := make(harness.Index).With("", harness.Multihashes("never published", 1))
	publish := func(context string) {
		c.Add(context, harness.Multihashes(context, 5))
		want.With(harness.NewHolding(c.ID, []byte(context), harness.Bitswap), harness.Multihashes(context, 5))
	}
	indexEverywhere := func() {
		c.Announce(p.Announce)
		harness.UntilDone(t, lost.Ingest, c)
		harness.UntilDone(t, other.Ingest, c)
	}
	publish("kept")
	publish("withdrawn")
	indexEverywhere()
	backup := filepath.Join(dir, "backup")
	harness.CommandOK(t, "snapshot", backup, "--with-keys", "--index-secret", secret, "--admin", lost.Admin)
	c.Remove("withdrawn")
	want.With("", harness.Multihashes("withdrawn", 5))
	publish("new")
	indexEverywhere()
	gone.Store(true)

	lost.Kill()
	if err := os.RemoveAll(lost.Dir); err != nil {
		t.Fatal(err)
	}
	harness.CommandOK(t, "restore", backup, "--data", lost.Dir, "--index-secret", secret)
	lost.Restart()
	for _, base := range []string{lost.Find, frontend} {
		harness.Eventually(t, base+" is up to date", func() error { return want.Check(base) })
	}
}

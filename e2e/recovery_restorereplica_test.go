package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// TestARestoreNeedsNoPublisherIfThereIsAReplica restores one of two replicas after the publisher has
// gone. Without an operator, misses are 404 again, and the restored indexer is up to date.
func TestARestoreNeedsNoPublisherIfThereIsAReplica(t *testing.T) {
	t.Parallel()
	s := newJoinStory(t)
	c := newChain(t, "gone after a snapshot")
	var gone atomic.Bool
	handler := ipnisync.NewHandler(c.mem)
	c.addr = c.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		handler.ServeHTTP(w, r)
	}))
	lost, other := s.startIndexer("lost", "--assigned-only"), s.startIndexer("other", "--assigned-only")
	s.start("--replication", "2")
	indexEverywhere := func() {
		c.announce(s.announce)
		untilDone(t, lost.Ingest, c)
		untilDone(t, other.Ingest, c)
	}
	s.publish(c, "kept")
	s.publish(c, "withdrawn")
	indexEverywhere()
	backup := filepath.Join(s.dir, "backup")
	commandOK(t, "snapshot", backup, "--with-keys", "--index-secret", s.secret, "--admin", lost.Admin)
	c.remove("withdrawn")
	s.publish(c, "new")
	indexEverywhere()
	gone.Store(true)

	lost.kill()
	if err := os.RemoveAll(lost.dir); err != nil {
		t.Fatal(err)
	}
	commandOK(t, "restore", backup, "--data", lost.dir, "--index-secret", s.secret)
	lost.restart()
	for _, base := range []string{lost.Find, s.frontend} {
		s.awaitStatus(base, http.StatusOK, "kept", "new")
		s.awaitStatus(base, http.StatusNotFound, "withdrawn", "never published")
	}
}

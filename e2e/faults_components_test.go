package e2e

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func TestServeRunsDespiteABusyGossipPort(t *testing.T) {
	t.Parallel()
	address := harness.FreeAddr(t)
	busy, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "only", "--allow-private", "--listen-metrics", harness.FreeAddr(t))
	daemons := map[string]string{"serve": s.Metrics}
	f := fault{before: scrape(t, daemons)}
	s.Stop()
	s.Args = append(s.Args, "--listen-p2p", address)
	s.Launch()
	s.AwaitReady()
	publishAndFind(t, s.HTTP, "announces over HTTP")
	s.AwaitOutput(t, "health", "component-failed", "--listen-p2p")
	f.after = scrape(t, daemons)
	f.fires(t, dir, map[string][]string{"SignpostComponentFailed": {"serve"}})

	if err := busy.Close(); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the assigner uses gossip", func() error {
		out := harness.Command(t, "health", "--json", "--data", s.Dir).Stdout
		if strings.Contains(out, "component-failed") || !strings.Contains(out, "gossip-alone") {
			return fmt.Errorf("health reports %s", out)
		}
		return nil
	})
}

// TestServeRunsWithoutItsIndexer makes a store inaccessible in a way that is not damage, and that also affects root.
func TestServeRunsWithoutItsIndexer(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first", "--allow-private")
	second := harness.StartServed(t, dir, "second", first.JoinFlags()...)
	first.AwaitOutput(t, "health", "would survive")
	second.Kill()
	rows := filepath.Join(second.Dir, "store", "rows")
	if err := errors.Join(os.Rename(rows, rows+".intact"), os.Symlink(rows, rows)); err != nil {
		t.Fatal(err)
	}
	second.Launch()
	second.AwaitOutput(t, "health --json", "pool-node-silent", "keeps trying to start its indexer: open store")
	publishAndFind(t, second.HTTP, "published meanwhile")
	if a := harness.MustGet(t, second.HTTP+"/health", ""); a.Status != http.StatusServiceUnavailable {
		t.Errorf("/health has status %d, want 503, so that a rolling restart stops", a.Status)
	}

	// Replace the link atomically, because a missing directory would be damage.
	if err := errors.Join(os.Symlink(rows+".intact", rows+".link"), os.Rename(rows+".link", rows)); err != nil {
		t.Fatal(err)
	}
	second.AwaitReady()
	first.AwaitOutput(t, "health", "ok; the pool would survive")
	if files := filesIn(t, filepath.Join(second.Dir, "quarantine")); files != nil {
		t.Errorf("got the quarantine %v, want none", files)
	}
}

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
)

func TestServeRunsDespiteABusyGossipPort(t *testing.T) {
	t.Parallel()
	address := freeAddr(t)
	busy, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	dir := workDir(t)
	s := startServed(t, dir, "only", "--allow-private", "--listen-metrics", freeAddr(t))
	daemons := map[string]string{"serve": s.Metrics}
	f := fault{before: scrape(t, daemons)}
	s.stop()
	s.args = append(s.args, "--listen-p2p", address)
	s.launch()
	s.ready()
	publishAndFind(t, s.HTTP, "announces over HTTP")
	s.awaitOutput(t, "health", "component-failed", "--listen-p2p")
	f.after = scrape(t, daemons)
	f.fires(t, dir, map[string][]string{"SignpostComponentFailed": {"serve"}})

	if err := busy.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the assigner uses gossip", func() error {
		out := command(t, "health", "--json", "--data", s.dir).stdout
		if strings.Contains(out, "component-failed") || !strings.Contains(out, "gossip-alone") {
			return fmt.Errorf("health reports %s", out)
		}
		return nil
	})
}

// TestServeRunsWithoutItsIndexer makes a store inaccessible in a way that is not damage, and that also affects root.
func TestServeRunsWithoutItsIndexer(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first := startServed(t, dir, "first", "--allow-private")
	second := startServed(t, dir, "second", first.joinFlags()...)
	first.awaitOutput(t, "health", "would survive")
	second.kill()
	rows := filepath.Join(second.dir, "store", "rows")
	if err := errors.Join(os.Rename(rows, rows+".intact"), os.Symlink(rows, rows)); err != nil {
		t.Fatal(err)
	}
	second.launch()
	second.awaitOutput(t, "health --json", "pool-node-silent", "keeps trying to start its indexer: open store")
	publishAndFind(t, second.HTTP, "published meanwhile")
	if a := mustGet(t, second.HTTP+"/health", ""); a.status != http.StatusServiceUnavailable {
		t.Errorf("/health has status %d, want 503, so that a rolling restart stops", a.status)
	}

	// Replace the link atomically, because a missing directory would be damage.
	if err := errors.Join(os.Symlink(rows+".intact", rows+".link"), os.Rename(rows+".link", rows)); err != nil {
		t.Fatal(err)
	}
	second.ready()
	first.awaitOutput(t, "health", "ok; the pool would survive")
	if files := filesIn(t, filepath.Join(second.dir, "quarantine")); files != nil {
		t.Errorf("got the quarantine %v, want none", files)
	}
}

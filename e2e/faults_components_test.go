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
	s := startServed(t, workDir(t), "only", "--allow-private", "--listen-p2p", address)
	publishAndFind(t, s.HTTP, "announces over HTTP")
	s.awaitOutput(t, "health", "component-failed", "--listen-p2p")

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

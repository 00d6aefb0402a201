package indexer

import (
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/foreigntest"
)

func TestDataDirectoryKeepsForeignFiles(t *testing.T) {
	dir := foreigntest.Dir(t, "checkpoint/model.bin", "checkpoint/run/1", "lists/deny.txt", "restored", "mirror-spool/spool-notes")
	n := startNode(t, func(cfg *Config) { cfg.DataDir, cfg.MirrorTo = dir, t.TempDir() })
	if _, err := n.ix.Snapshots().BeginSnapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.ix.restored.UpdateWaiting()
}

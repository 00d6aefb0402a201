package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/announce"
)

// TestFullDiskAllowsIndexerToStart starts an indexer on a disk that an unrelated file has filled completely. The indexer must serve
// lookups, and report why it cannot write. Once space is available, it must resume without a restart, and apply the additions and removals
// that were published meanwhile.
func TestFullDiskAllowsIndexerToStart(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	disk := smallDisk(t, filepath.Join(dir, "small"), 64<<20)
	ix := startIndexer(t, dir, "indexer", "--data", filepath.Join(disk, "data"), "--freeze-at", "-1", "--disk-reserve", "1MiB", "--store-memory", "64MiB")
	c, want := newChain(t, "starts on a full disk"), make(index)
	publish := func(contextID string) {
		mhs := multihashes(contextID, 100)
		c.add(contextID, mhs)
		want.with(newHolding(c.id, []byte(contextID), bitswap), mhs)
	}
	publish("kept")
	publish("withdrawn")
	c.announce(ix.Ingest)
	untilDone(t, ix.Ingest, c)
	for _, end := range []func(){ix.stop, ix.kill} {
		end()
		fillDisk(t, disk)
		client.CloseIdleConnections()
		ix.restart()
		if err := want.check(ix.Find); err != nil {
			t.Errorf("on a full disk: %v", err)
		}
		eventually(t, "it says that it cannot write", func() error {
			a := mustGet(t, ix.Admin+"/signpost/v1/health", "")
			if body := string(a.body); !strings.Contains(body, "store-failed") || !strings.Contains(body, "no space left on device") {
				return fmt.Errorf("%d %s", a.status, body)
			}
			return nil
		})
	}
	publish("meanwhile")
	c.remove("withdrawn")
	want.with("", multihashes("withdrawn", 100))
	_ = announce.NewSender(client).Send(t.Context(), ix.Ingest, c.announced()) // the full indexer may reject the announce
	if err := os.Remove(filepath.Join(disk, "somebody else's")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it goes on", func() error {
		_ = announce.NewSender(client).Send(t.Context(), ix.Ingest, c.announced())
		return want.check(ix.Find)
	})
}

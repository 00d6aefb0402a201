package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestFullDiskAllowsIndexerToStart starts an indexer on a disk that an unrelated file has filled completely. The indexer must serve
// lookups, and report why it cannot write. Once space is available, it must resume without a restart, and apply the additions and removals
// that were published meanwhile.
func TestFullDiskAllowsIndexerToStart(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	disk := smallDisk(t, filepath.Join(dir, "small"), 64<<20)
	ix := harness.StartIndexer(t, dir, "indexer", "--data", filepath.Join(disk, "data"), "--freeze-at", "-1", "--disk-reserve", "1MiB",
		"--store-memory", "64MiB")
	c, want := harness.NewChain(t, "starts on a full disk"), make(harness.Index)
	publish := func(contextID string) {
		mhs := harness.Multihashes(contextID, 100)
		c.Add(contextID, mhs)
		want.With(harness.NewHolding(c.ID, []byte(contextID), harness.Bitswap), mhs)
	}
	publish("kept")
	publish("withdrawn")
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	for _, end := range []func(){ix.Stop, ix.Kill} {
		end()
		fillDisk(t, disk)
		harness.Client.CloseIdleConnections()
		ix.Restart()
		if err := want.Check(ix.Find); err != nil {
			t.Errorf("on a full disk: %v", err)
		}
		harness.Eventually(t, "it says that it cannot write", func() error {
			a := harness.MustGet(t, ix.Admin+"/signpost/v1/health", "")
			if body := string(a.Body); !strings.Contains(body, "store-failed") || !strings.Contains(body, "no space left on device") {
				return fmt.Errorf("%d %s", a.Status, body)
			}
			return nil
		})
	}
	publish("meanwhile")
	c.Remove("withdrawn")
	want.With("", harness.Multihashes("withdrawn", 100))
	_ = message.NewSender(harness.Client).Send(t.Context(), ix.Ingest, c.Announced()) // the full indexer may reject the announce
	if err := os.Remove(filepath.Join(disk, "somebody else's")); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "it goes on", func() error {
		_ = message.NewSender(harness.Client).Send(t.Context(), ix.Ingest, c.Announced())
		return want.Check(ix.Find)
	})
}

package engine_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestRemovalDuringACompactionForTheQuota fills a quota, and stalls the compaction that precedes the freeze.
func TestRemovalDuringACompactionForTheQuota(t *testing.T) {
	stalled, resume := make(chan struct{}), make(chan struct{})
	stall := sync.OnceFunc(func() {
		close(stalled)
		<-resume
	})
	s := storetest.Open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, "pages-") {
			stall()
		}
		return nil
	})))
	s.Quota.SetLimits(storeapi.QuotaLimits{Content: 200 << 10, Chains: 240 << 10, Total: 256 << 10})
	small, large := storetest.NewChain("small", "a"), storetest.NewChain("large", "b")
	storetest.Write(t, s, small.Next("removed", "m"), storetest.Content, storetest.MH(1))

	var writers sync.WaitGroup
	defer writers.Wait()
	defer close(resume)
	filled, removed := make(chan error, 1), make(chan error, 1)
	writers.Go(func() {
		_, err := storetest.TryWrite(s, large.Next("filler", "m"), storetest.Content, storetest.MHs(1000, 50_000)...)
		filled <- err
	})
	select {
	case <-stalled:
	case err := <-filled:
		t.Fatalf("the content was written without a compaction: %v", err)
	}
	writers.Go(func() {
		_, err := storetest.TryWrite(s, small.Next("removed", ""), storetest.Removal)
		removed <- err
	})
	select {
	case err := <-removed:
		storetest.Must(t, err)
	case <-time.After(20 * time.Second):
		t.Fatal("the removal waits for the compaction")
	}
	if got := storetest.Found(t, s, storetest.MH(1)); len(got) > 0 {
		t.Errorf("got %v after the removal, want nothing", got)
	}
}

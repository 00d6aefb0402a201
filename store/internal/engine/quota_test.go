package engine_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// stallCompaction fills a store's quota, and returns once the compaction that precedes the freeze has stalled. The compaction
// resumes when the test ends. prepare is called before the quota is filled.
func stallCompaction(t *testing.T, limits store.QuotaLimits, prepare func(*open.Layers)) *open.Layers {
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
	s.Quota.SetLimits(limits)
	prepare(s)

	var filler sync.WaitGroup
	t.Cleanup(func() {
		close(resume)
		filler.Wait()
	})
	filled := make(chan error, 1)
	filler.Go(func() {
		ad := storetest.NewChain("large", "b").Next("filler", "m")
		err := storetest.TryWrite(s, ad, storetest.Content, storetest.MHs(1_000_000, uint64(limits.Total/10))...)
		filled <- err
	})
	select {
	case <-stalled:
	case err := <-filled:
		t.Fatalf("the content was written without a compaction: %v", err)
	}
	return s
}

// withoutWaiting runs writes that must not wait for a stalled compaction.
func withoutWaiting(t *testing.T, what string, write func() error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- write() }()
	select {
	case err := <-done:
		storetest.Must(t, err)
	case <-time.After(20 * time.Second):
		t.Fatalf("%s waits for the compaction", what)
	}
}

func TestRemovalDuringACompactionForTheQuota(t *testing.T) {
	small := storetest.NewChain("small", "a")
	s := stallCompaction(t, store.QuotaLimits{Content: 200 << 10, Chains: 240 << 10, Total: 256 << 10}, func(s *open.Layers) {
		storetest.Write(t, s, small.Next("removed", "m"), storetest.Content, storetest.MH(1))
	})
	withoutWaiting(t, "the removal", func() error {
		err := storetest.TryWrite(s, small.Next("removed", ""), storetest.Removal)
		return err
	})
	if got := storetest.Found(t, s.State, storetest.MH(1)); len(got) > 0 {
		t.Errorf("got %v after the removal, want nothing", got)
	}
}

// TestNewAdsLeaveRoomForRemovalsDuringACompaction does what ingest does: it records new ads until the store is full, and then applies
// removals without recording them.
func TestNewAdsLeaveRoomForRemovalsDuringACompaction(t *testing.T) {
	const total, contexts = 4 << 20, 50
	small := storetest.NewChain("small", "a")
	limits := store.QuotaLimits{Content: total * 95 / 100, Chains: total * 97 / 100, Total: total}
	s := stallCompaction(t, limits, func(s *open.Layers) {
		for n := range uint64(contexts) {
			storetest.Write(t, s, small.Next(fmt.Sprint(n), "m"), storetest.Content, storetest.MH(n))
		}
	})
	withoutWaiting(t, "a walk", func() error {
		for busy := storetest.NewChain("busy", "c"); ; {
			err := storetest.Record(s, busy.Next("pending", "m"))
			if errors.Is(err, store.ErrQuotaFull) {
				return nil
			}
			if err != nil {
				return err
			}
		}
	})
	withoutWaiting(t, "a removal", func() (err error) {
		for n := range contexts {
			ad := small.Next(fmt.Sprint(n), "").With(storetest.Removal)
			_, skimErr := s.Reader.Skim(ad.Publisher, facts.Position{}, []store.Advertisement{ad.Advertisement})
			err = errors.Join(err, skimErr)
		}
		return errors.Join(err, s.Sync())
	})
	for n := range uint64(contexts) {
		if got := storetest.Found(t, s.State, storetest.MH(n)); len(got) > 0 {
			t.Errorf("got %v after the removal, want nothing", got)
		}
	}
	if size := s.Bytes(); size > total/2 {
		t.Errorf("the store has %d bytes, so a copy by the compaction would exceed the quota of %d", size, total)
	}
}

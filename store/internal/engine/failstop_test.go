package engine_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestFailedWriteKeepsReadsAndStopsWrites writes more than the memtables can hold while the disk is failing, so that flushes are attempted
// after the failure. Writes must return ErrFailed, and lookups must still work.
func TestFailedWriteKeepsReadsAndStopsWrites(t *testing.T) {
	mem := vfs.NewCrashableMem()
	disk, broken := storetest.Breakable(mem)
	cfg := storetest.Config(disk)
	metrics := prometheus.NewRegistry()
	cfg.Registerer = metrics
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Sync())
	broken.On()
	var failed error
	for i := uint64(0); failed == nil && i < 1000; i++ {
		failed = storetest.TryWrite(s, c.Next("a", "m"), storetest.Content, storetest.MHs(i<<20, 20000)...)
	}
	if !errors.Is(failed, engine.ErrFailed) || !errors.Is(failed, errorfs.ErrInjected) {
		t.Fatalf("write on a broken disk: %v, want ErrFailed and its cause", failed)
	}
	if err := s.WaitDurable(t.Context(), 1000); !errors.Is(err, engine.ErrFailed) {
		t.Errorf("wait for durability: %v, want ErrFailed", err)
	}
	if err := s.Roles.FreezeFor(time.Now(), ""); !errors.Is(err, engine.ErrFailed) || s.Frozen.Load() {
		t.Errorf("freeze: %v, frozen %v; want ErrFailed", err, s.Frozen.Load())
	}
	if err := s.Sync(); !errors.Is(err, engine.ErrFailed) {
		t.Errorf("sync: %v, want ErrFailed", err)
	}
	if got := storetest.Found(t, s.State, storetest.MH(1)); got["a"] != "m" {
		t.Errorf("found %v on a failed store", got)
	}
	if n := storetest.Metric(t, metrics, "failed"); n != 1 {
		t.Errorf("failed metric is %v", n)
	}
	if c := s.Condition(); !errors.Is(c.Failed, engine.ErrFailed) || c.NoSpace != nil || c.LostShare != 0 {
		t.Errorf("condition of a failed store: %+v", c)
	}
	if err := s.Close(); !errors.Is(err, engine.ErrFailed) {
		t.Errorf("close: %v, want ErrFailed", err)
	}
	for _, fs := range []vfs.FS{mem.CrashClone(vfs.CrashCloneCfg{}), mem} {
		s := storetest.Open(t, fs)
		if got := storetest.Found(t, s.State, storetest.MH(1)); got["a"] != "m" {
			t.Errorf("found %v after reopen", got)
		}
		storetest.Must(t, storetest.Sound(s.State))
	}
}

// TestStalledWriterOfAFailedStoreIsReleased checks that a writer that is waiting for a flush returns when the flush fails.
func TestStalledWriterOfAFailedStoreIsReleased(t *testing.T) {
	mem := vfs.NewMem()
	var broken atomic.Bool
	cfg := storetest.Config(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
			return errorfs.ErrInjected
		}
		return nil
	})))
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	broken.Store(true)
	w, err := storetest.Begin(s, storetest.NewChain("pub", "prov").Next("a", "m"))
	storetest.Must(t, err)
	var mhs []multihash.Multihash
	for i := uint64(0); ; i++ {
		mhs = append(mhs[:0], storetest.MHs(i<<20, 20000)...)
		if err := w.Put(mhs); err != nil {
			if !errors.Is(err, engine.ErrFailed) {
				t.Errorf("put: %v, want ErrFailed", err)
			}
			break
		}
	}
	if err := s.Close(); !errors.Is(err, engine.ErrFailed) {
		t.Errorf("close: %v, want ErrFailed", err)
	}
}

// TestCloseOfAFailedStoreDoesNotWait closes a store that is waiting for its disk to recover and has a blocked compaction. Close must return
// ErrFailed without waiting for either.
func TestCloseOfAFailedStoreDoesNotWait(t *testing.T) {
	disk, broken := storetest.Breakable(vfs.NewMem())
	s, err := open.Store(storetest.Config(disk))
	storetest.Must(t, err)
	c := storetest.NewChain("pub", "prov")
	for i := range 5 {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Content, storetest.MH(uint64(i)))
		storetest.Must(t, s.Rows.Flush())
	}
	closed := make(chan error)
	_ = s.UntilFailure(t.Context(), "compact", func(ctx context.Context) error {
		broken.On()
		_ = storetest.TryWrite(s, c.Next("x", "m"), storetest.Metadata)
		_ = s.Sync()
		<-s.Paused()
		go func() { closed <- s.Close() }()
		err = s.Rows.Compact(ctx, []byte{0}, []byte{0xff}, false)
		return err
	})
	if !errors.Is(err, engine.ErrFailed) && !errors.Is(err, context.Canceled) {
		t.Errorf("compaction: %v, want ErrFailed", err)
	}
	if err := <-closed; !errors.Is(err, engine.ErrFailed) {
		t.Errorf("close: %v, want ErrFailed", err)
	}
}

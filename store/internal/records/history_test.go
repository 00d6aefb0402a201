package records_test

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// meteredFS counts the bytes that are read from its files.
type meteredFS struct {
	vfs.FS
	read atomic.Int64
}

func (fs *meteredFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return meteredFile{f, &fs.read}, nil
}

type meteredFile struct {
	vfs.File
	read *atomic.Int64
}

func (f meteredFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	f.read.Add(int64(n))
	return n, err
}

func (f meteredFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	f.read.Add(int64(n))
	return n, err
}

// liveHeapBytes returns the size of the reachable objects.
func liveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its objects for one more cycle
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// restartCost is what a store uses until it is idle after a restart, in bytes.
type restartCost struct{ read, heap int64 }

// measureRestart replaces all content of a store the given number of times, and then restarts it.
func measureRestart(t *testing.T, turnovers uint64) (cost restartCost) {
	disk := &meteredFS{FS: vfs.NewMem()}
	synctest.Test(t, func(t *testing.T) {
		s, _ := openUnattended(t, disk)
		newAgedChain(turnovers*liveContexts).applyInOrder(t, s)
		rest()
		storetest.Must(t, s.EmptyLog(t.Context())) // its size is limited, but depends on when it was last truncated
	})
	synctest.Test(t, func(t *testing.T) {
		disk.read.Store(0)
		heapBefore := liveHeapBytes()
		s, _ := openUnattended(t, disk)
		rest()
		cost = restartCost{read: disk.read.Load(), heap: liveHeapBytes() - heapBefore}
		if !s.Rejections.Complete() {
			t.Error("the store has not finished its start")
		}
	})
	return cost
}

// TestRestartDoesNotDependOnHistory counts the bytes that a restart reads, because its duration is not deterministic.
func TestRestartDoesNotDependOnHistory(t *testing.T) {
	slowtest.Mark(t)
	// The older store has 10,800 more advertisements, so this allows about 3 bytes for each.
	const tolerance = 32 << 10
	measureRestart(t, 0) // initializes the global variables of the libraries
	young, old := measureRestart(t, 1), measureRestart(t, 10)
	t.Logf("after 1 turnover: %+v, after 10: %+v", young, old)
	if old.read > young.read+tolerance {
		t.Errorf("got %d bytes read after 10 turnovers, want about the %d after one", old.read, young.read)
	}
	if old.heap > young.heap+tolerance {
		t.Errorf("got a heap of %d bytes after 10 turnovers, want about the %d after one", old.heap, young.heap)
	}
}

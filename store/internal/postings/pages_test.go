package postings

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestPageCompactionRunsWhenIdle checks that an idle index is compacted into pages, after which a hit or a miss reads one page.
func TestPageCompactionRunsWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := openTest(t, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 16 << 20})
		const records = 20
		for id := range uint64(records) {
			put(t, x, id+1, id, testHashes(id*10_000, 10_000)...)
		}
		flush(t, x)
		if len(x.meta.Load().files()) > 0 {
			t.Error("settled too early")
		}
		time.Sleep(3 * quietTime)
		synctest.Wait()
		for i := range x.meta.Load().regions {
			if n := x.meta.Load().regions[i].bucketEntries(); n > 0 {
				t.Fatalf("%d postings of region %d are in buckets", n, i)
			}
		}
		for n := uint64(0); n < records*10_000; n += 999 {
			wantIDs(t, x, testHash(n), n/10_000)
			wantIDs(t, x, testHash(n+1<<40))
		}
		if bytes := float64(x.DiskBytes()) / (records * 10_000); bytes > 13 {
			t.Errorf("%.2f bytes a posting", bytes)
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestPageCompactionWaitsForEndOfBacklog checks that the time between two flushes of a backlog is not mistaken for idleness.
func TestPageCompactionWaitsForEndOfBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := openTest(t, Config{FS: vfs.NewMem(), Dir: "data"})
		hs := testHashes(0, 200_000)
		put(t, x, 1, 1, hs...)
		flush(t, x)
		for range 2*quietTime/time.Second + 1 {
			put(t, x, 2, 2, hs...)
			time.Sleep(time.Second)
		}
		if n := len(x.meta.Load().files()); n > 0 {
			t.Errorf("got %d page files during the backlog, want none", n)
		}
		time.Sleep(2 * quietTime)
		if len(x.meta.Load().files()) == 0 {
			t.Error("got no page file after the backlog")
		}
	})
}

// A slow flush throttles the writers, so their low rate does not show that the backlog has ended.
func TestPageCompactionWaitsForEndOfFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := openTest(t, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 16 << 20})
		put(t, x, 1, 1, testHashes(0, 200_000)...)
		flush(t, x)
		x.pace.flushing.Store(true)
		time.Sleep(3 * quietTime)
		if n := len(x.meta.Load().files()); n > 0 {
			t.Errorf("got %d page files during the flush, want none", n)
		}
		x.pace.flushing.Store(false)
		time.Sleep(2 * quietTime)
		if len(x.meta.Load().files()) == 0 {
			t.Error("got no page file after the flush")
		}
	})
}

// Puts block until the previous flush has ended, so a flush must not last as long as a rewrite of the whole index.
func TestFlushEndsDuringARewrite(t *testing.T) {
	x := openTest(t, memConfig())
	put(t, x, 1, 1, testHashes(0, 100)...)
	flushed, ended := make(chan error, 1), regions
	_, err := x.settleEach(t.Context(), nil, func(region int, _ *regionMeta) (bool, error) {
		if region == 0 {
			go func() { flushed <- x.Flush(t.Context()) }()
		}
		if len(flushed) > 0 {
			ended = min(ended, region)
		} else {
			time.Sleep(20 * time.Millisecond) // as if the region were large
		}
		return false, nil
	})
	if err := errors.Join(err, <-flushed); err != nil {
		t.Fatal(err)
	}
	if ended > regions/4 {
		t.Errorf("the flush has waited for the rewrite of %d of %d regions", ended, regions)
	}
}

// TestPageCompactionIsOffDuringCheck checks that an index that is opened to check it for damage is not compacted into pages. Such a
// check runs on hard links to the index's files, so rewriting the files would double the disk usage.
func TestPageCompactionIsOffDuringCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := openTest(t, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 16 << 20, LeaveDamage: true})
		put(t, x, 1, 1, testHashes(0, 200_000)...)
		flush(t, x)
		time.Sleep(3 * quietTime)
		synctest.Wait()
		if len(x.meta.Load().files()) > 0 {
			t.Error("settled")
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	})
}

// smallDisk is a file system that reports a configurable amount of free space.
type smallDisk struct {
	vfs.FS
	free *atomic.Uint64
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load()}, nil
}

// TestPageCompactionWaitsForSpace checks that compaction into pages waits for enough free space, because a failed write would stop
// the store.
func TestPageCompactionWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := smallDisk{vfs.NewMem(), new(atomic.Uint64)}
		x := openTest(t, Config{FS: disk, Dir: "data", MemoryBytes: 16 << 20})
		put(t, x, 1, 1, testHashes(0, 200_000)...)
		flush(t, x)
		for _, free := range []uint64{1 << 20, 1 << 30} {
			disk.free.Store(free)
			time.Sleep(3 * quietTime)
			synctest.Wait()
			names, err := disk.List(x.dbDir())
			if settled := strings.Contains(strings.Join(names, " "), "pages-"); err != nil || settled != (free == 1<<30) {
				t.Errorf("%d bytes are free, and it is %v that pages are written, %v", free, settled, err)
			}
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	})
}

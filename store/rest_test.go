package store

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestDiskUsageAtRest checks that an idle store uses little more disk space than its live content needs, and that a trickle of
// advertisements then causes few writes. With -soak, the test removes 15 million multihashes instead of half a million.
func TestDiskUsageAtRest(t *testing.T) {
	slowtest.Mark(t)
	synctest.Test(t, func(t *testing.T) {
		const live, perAd = 1_000_000, 10_000
		removed := uint64(500_000)
		if *soak {
			removed = 15_000_000
		}
		disk := vfs.NewCrashableMem()
		fs := &countingFS{FS: disk}
		cfg := testConfig(fs)
		cfg.MemoryBytes, cfg.SyncEvery = 1<<30, DefaultSyncEvery
		s := openWith(t, cfg)
		chain := storetest.NewChain("pub", "prov")
		var mhs benchMHs
		next := uint64(0)
		add := func(n uint64) {
			write(t, s, chain.Next(strconv.FormatUint(next, 10), "m"), storetest.Content, mhs.from(next, n)...)
			next += n
		}
		for next < removed+live {
			add(perAd)
		}
		for first := uint64(0); first < removed; first += perAd {
			write(t, s, chain.Next(strconv.FormatUint(first, 10), ""), storetest.Removal)
		}
		time.Sleep(time.Minute)
		size := treeBytes(t, disk, cfg.Dir)
		t.Logf("%.1f bytes per live multihash; the log has %d bytes", float64(size)/live, s.state.Log.Size())
		if size > 12*live {
			t.Errorf("%d live multihashes take %d bytes, want at most 12 each", live, size)
		}

		// trickle adds an advertisement every 30 seconds, and returns the bytes written per multihash.
		trickle := func(ads, each uint64) (index, total uint64) {
			for part := range fs.written {
				fs.written[part].Store(0)
			}
			for range ads {
				add(each)
				found(t, s, mhs.of(next - 1)[0]) // the index compacts only if it receives lookups
				time.Sleep(30 * time.Second)
			}
			for part := range fs.written {
				total += fs.written[part].Load()
			}
			index = fs.written[flushedPart].Load() + fs.written[compactedPart].Load()
			t.Logf("%d advertisements of %d multihashes: %d bytes written, %d of them to the index", ads, each, total, index)
			return index / (ads * each), total / (ads * each)
		}
		if index, _ := trickle(120, 3); index > 0 {
			t.Errorf("tiny advertisements wrote %d bytes per multihash to the index, want none", index)
		}
		if _, total := trickle(60, 5000); total > 120 {
			t.Errorf("a trickle wrote %d bytes per multihash, want at most 120", total)
		}

		cfg.FS = disk.CrashClone(vfs.CrashCloneCfg{})
		crashed := openWith(t, cfg)
		for number := uint64(0); number < next; number += 997 {
			if got := len(found(t, crashed, mhs.of(number)[0])) > 0; got != (number >= removed) {
				t.Fatalf("after a power loss, multihash %d: got found = %v, want %v", number, got, !got)
			}
		}
	})
}

// treeBytes returns the total size of the files below a path.
func treeBytes(t *testing.T, fs vfs.FS, path string) (size int64) {
	info, err := fs.Stat(path)
	storetest.Must(t, err)
	if !info.IsDir() {
		return info.Size()
	}
	names, err := fs.List(path)
	storetest.Must(t, err)
	for _, name := range names {
		size += treeBytes(t, fs, fs.PathJoin(path, name))
	}
	return size
}

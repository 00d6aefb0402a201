package engine

// memory describes how the budget Config.MemoryBytes is divided.
//
//	├── work ──┤── rows ──┤──────────────── postings ────────────────┤
//	            memtables, memtable  memtable   cache,     flushes,
//	            cache      filling   flushing   filters    compactions
//
// A quarter of the budget, up to 32 MiB, is working memory. It covers the log buffer, sstables being written, blocks
// being merged, sstable readers and scratch buffers, and an equal amount of garbage that awaits collection.
//
// The row database gets a quarter of the remainder, and the postings index gets the rest. The index uses a
// quarter of its share for each of its two memtables, and a quarter for its cache and Bloom filters.
type memory struct{ work, rows, postings int64 }

const maxWorkBytes = 32 << 20

func memoryOf(bytes int64) (m memory) {
	m.work = min(bytes/4, maxWorkBytes)
	m.rows = (bytes - m.work) / 4
	m.postings = bytes - m.work - m.rows
	return m
}

// OffHeapBytes returns how much of a Config.MemoryBytes budget is allocated outside the Go heap, namely the
// memtables of the postings index. A process needs this value to compute its limit for
// runtime/debug.SetMemoryLimit. In cgo builds Pebble's caches are also off-heap, but released binaries do not
// use cgo.
func OffHeapBytes(memoryBytes int64) int64 {
	return memoryOf(Config{MemoryBytes: memoryBytes}.WithDefaults().MemoryBytes).postings / 4 * 2
}

// openFiles returns the maximum number of open sstables for the row database. Each reader uses about 16 KiB.
func openFiles(memoryBytes int64) int { return int(min(4096, max(128, memoryBytes>>16))) }

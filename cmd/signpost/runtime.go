package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/wait"
)

// moreThreads doubles GOMAXPROCS, unless the environment sets it, and returns the original value. The Go scheduler
// polls the network promptly only when a thread is idle. Without spare threads, a lookup could wait up to 10 ms to be
// noticed while ingest or the loading of filters keeps all CPUs busy.
var moreThreads = sync.OnceValue(func() (processors int) {
	processors = runtime.GOMAXPROCS(0)
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(2 * processors)
	}
	return processors
})

// gcPercent reduces garbage collections under lookup load from about thirty per second to a few, while the heap is
// small. With a large heap, the memory limit determines their frequency.
const gcPercent = 400

// limitMemory sets the Go runtime's soft memory limit and gcPercent. The variables GOGC and GOMEMLIMIT take precedence.
func limitMemory(bytes int64) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(bytes)
	}
}

const (
	// leastHeap is the lowest memory limit. At this size, the collector runs a few times per second under lookup load.
	leastHeap = 128 << 20
	// mostGarbage is the maximum headroom above a large live heap, which consists mostly of filters.
	mostGarbage = 512 << 20
)

// boundGarbage adjusts the memory limit every second to keep the garbage smaller than the live heap. Otherwise, an
// endless response from an indexer would use several times its size in memory.
func boundGarbage(ctx context.Context) error {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for range wait.Ticks(ctx, time.Second) {
		metrics.Read(live)
		used := int64(live[0].Value.Uint64())
		limitMemory(max(leastHeap, min(2*used, used+mostGarbage)))
	}
	return nil
}

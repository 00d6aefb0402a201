package main

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// doubleMaxProcs doubles GOMAXPROCS, unless the environment sets it, and returns the original value. The Go scheduler
// polls the network promptly only when a thread is idle. Ingest, or a frontend's loading of filters, can keep all CPUs
// busy. Without spare threads, an incoming lookup could then go unnoticed for up to 10 ms.
var doubleMaxProcs = sync.OnceValue(func() (processors int) {
	processors = runtime.GOMAXPROCS(0)
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(2 * processors)
	}
	return processors
})

// gcPercent is the GOGC value that limitMemory sets. With a small heap under lookup load, it reduces garbage
// collections from about thirty per second to a few. With a large heap, the memory limit determines their frequency
// instead.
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
	// minMemoryLimit is the lowest memory limit that boundGarbage sets. At this limit, the garbage collector runs a few
	// times per second under lookup load.
	minMemoryLimit = 128 << 20
	// maxGarbage is the maximum amount by which the memory limit exceeds the live heap. A frontend's filters can make
	// its live heap large. Without this maximum, the limit would allow as much memory again for garbage.
	maxGarbage = 512 << 20
)

// boundGarbage adjusts the Go memory limit every second, so that the heap grows to at most twice its live size. Without
// the limit, reading a very long response from an indexer would use several times the response's size in memory.
func boundGarbage(ctx context.Context) error {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for range wait.Ticks(ctx, time.Second) {
		metrics.Read(live)
		used := int64(live[0].Value.Uint64())
		limitMemory(max(minMemoryLimit, min(2*used, used+maxGarbage)))
	}
	return nil
}

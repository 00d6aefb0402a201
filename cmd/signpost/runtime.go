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

// The cost of a garbage collection depends on the memory that contains pointers. Most of an indexer's heap consists of buffers and caches
// without any, so a fixed GOGC would either waste several times their size, or collect a small heap thirty times per second.
const (
	// The heap may grow by minGarbage plus garbagePerScanned times the memory that a collection scans.
	minGarbage        = 32 << 20
	garbagePerScanned = 3
	// Collections that are further apart than restInterval save no noticeable CPU time. The heap therefore grows beyond minGarbage only
	// by what the process allocates in that time, and shrinks again when the load has passed.
	restInterval = 20 * time.Second
	// The resulting GOGC stays in this range.
	minGCPercent, maxGCPercent = 25, 400
)

// gcPercentFor returns the GOGC value for a live heap of the given size, given the bytes that a collection scans and the bytes that the
// process allocates per second.
func gcPercentFor(live, scanned uint64, allocationRate float64) int {
	garbage := min(float64(minGarbage+garbagePerScanned*scanned), max(minGarbage, allocationRate*restInterval.Seconds()))
	return int(min(max(100*garbage/float64(max(live, 1)), minGCPercent), maxGCPercent))
}

// paceCollections adjusts GOGC now, and after every later garbage collection. At other times, the metrics would include garbage. The
// arguments are the time of the previous call, and the total bytes that had been allocated by then.
func paceCollections(previous time.Time, allocatedBefore uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(samples)
	now, allocated := time.Now(), samples[2].Value.Uint64()
	rate := float64(allocated-allocatedBefore) / max(now.Sub(previous), time.Microsecond).Seconds()
	debug.SetGCPercent(gcPercentFor(samples[0].Value.Uint64(), samples[1].Value.Uint64(), rate))
	// The next collection frees this object. It contains a pointer, so that the runtime does not combine it with other allocations.
	runtime.AddCleanup(new(*byte), func(struct{}) { paceCollections(now, allocated) }, struct{}{})
}

var startPacingCollections = sync.OnceFunc(func() { paceCollections(time.Now(), 0) })

// limitMemory sets the Go runtime's soft memory limit, and adapts GOGC from now on. The variables GOGC and GOMEMLIMIT take precedence.
func limitMemory(bytes int64) {
	if os.Getenv("GOGC") == "" {
		startPacingCollections()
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

package ingest

import (
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// cpuTime returns the user and system CPU time that this process has used.
func cpuTime(tb testing.TB) time.Duration {
	tb.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkChain measures the time from an announce until the last advertisement of a chain is applied. The publisher runs in the same
// process, and responds over HTTP after a delay.
func BenchmarkChain(b *testing.B) {
	for _, bc := range []struct {
		name              string
		ads, chunks, size int // number of ads, chunks per ad, and multihashes per chunk
		delay             time.Duration
	}{
		{"small-0ms", 4000, 1, 10, 0},
		{"small-5ms", 4000, 1, 10, 5 * time.Millisecond},
		{"small-50ms", 4000, 1, 10, 50 * time.Millisecond},
		{"backlog-5ms", 12_000, 1, 10, 5 * time.Millisecond}, // more ads than are queued in memory
		{"large-0ms", 20, 4, 16_384, 0},
		{"large-50ms", 60, 4, 16_384, 50 * time.Millisecond},
	} {
		b.Run(bc.name, func(b *testing.B) {
			c := newTestChain(b)
			for n := range bc.ads {
				mhs := testMultihashes(b, fmt.Sprint(n), bc.chunks*bc.size)
				c.ad(schema.Advertisement{ContextID: fmt.Append(nil, n), Metadata: bitswap, Entries: c.entries(mhs, bc.size)})
			}
			chain := ipnihttp.NewHandler(c)
			var cpu time.Duration
			for b.Loop() {
				b.StopTimer()
				cfg := store.Config{Dir: "data", FS: vfs.NewMem(), MemoryBytes: 256 << 20}
				node := openNodeOn(b, cfg, nil, c)
				node.i.cursorEvery = cursorEvery
				node.overHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					time.Sleep(bc.delay)
					chain.ServeHTTP(w, r)
				}))
				before := cpuTime(b)
				b.StartTimer()
				node.notify(c, c.head)
				node.untilApplied(c, c.head)
				b.StopTimer()
				cpu += cpuTime(b) - before
				node.close()
				b.StartTimer()
			}
			b.ReportMetric(float64(bc.ads*b.N)/b.Elapsed().Seconds(), "ads/s")
			b.ReportMetric(float64(cpu.Microseconds())/float64(bc.ads*b.N), "cpu-µs/ad")
			b.ReportMetric(0, "ns/op")
		})
	}
}

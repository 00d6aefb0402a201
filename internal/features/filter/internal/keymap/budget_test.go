//go:build unix

package keymap

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"
)

// growth holds measurements of a map, taken while it grows from half of its final size to its final size.
type growth struct {
	memory     float64       // peak memory use in bytes, divided by the final number of entries
	runsOnDisk float64       // average number of runs (sorted files) that a lookup reads from disk
	lookup     time.Duration // average CPU time of a lookup
	add        time.Duration // CPU time to add an entry, including merges
}

// grow fills a map in equal steps, and returns the measurements. The argument budget is the map's memory budget in bytes per entry. After
// each step, grow waits for merges to finish. Once the map is half full, it also looks up absent keys after each step.
func grow(t testing.TB, entries, steps int, budget float64, lookups int) (g growth) {
	const nodes = 16
	m, _, err := Open(Config{
		Dir: t.TempDir(), MemoryBytes: int64(budget * float64(entries)), Entries: uint64(entries), Logger: slog.New(slog.DiscardHandler),
		State: func() ([]byte, []bool) { return nil, slices.Repeat([]bool{true}, nodes) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	rng := rand.New(rand.NewPCG(1, 1))
	batch := make([]uint64, entries/steps)
	gap := uint64(m.Space()) / uint64(len(batch))
	for step := range steps {
		for i := range batch {
			batch[i] = (uint64(i)*gap+rng.Uint64N(gap))<<nodeBits | rng.Uint64N(nodes)
		}
		start := cpuTime()
		if err := m.AddEntries(batch); err != nil {
			t.Fatal(err)
		}
		m.merges.Wait()
		g.add += cpuTime() - start
		if step < steps/2 {
			continue
		}
		_, memory, _ := m.Stats()
		g.memory = max(g.memory, float64(memory)/float64(entries))
		for _, r := range *m.runs.Load() {
			if r.mem.Load() == nil {
				g.runsOnDisk += 2 / float64(steps)
			}
		}
		start = cpuTime()
		var found []uint16
		for range lookups {
			if found, err = m.AppendNodes(found[:0], rng.Uint64()); err != nil {
				t.Fatal(err)
			}
		}
		g.lookup += cpuTime() - start
	}
	g.lookup /= time.Duration(lookups * steps / 2)
	g.add /= time.Duration(entries)
	return g
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// TestDocumentedBudgetIsEnough checks the memory budget that the manual gives, 0.03 bytes per entry. The map must stay within that
// budget, and a lookup must read few files.
func TestDocumentedBudgetIsEnough(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	t.Parallel()
	g := grow(t, 4_000_000, 64, 0.03, 1)
	if g.memory > 0.03 {
		t.Errorf("the map used %.4f bytes of memory per entry, want at most 0.03", g.memory)
	}
	if g.runsOnDisk > 3 {
		t.Errorf("a lookup reads %.2f files on average, want at most 3", g.runsOnDisk)
	}
}

// BenchmarkBudget measures a growing map of up to 24 million entries, for two memory budgets in bytes per entry.
// The files are in the page cache.
func BenchmarkBudget(b *testing.B) {
	for _, budget := range []float64{0.2, 0.03} {
		b.Run(fmt.Sprint(budget), func(b *testing.B) {
			for b.Loop() {
				g := grow(b, 24_000_000, 256, budget, 2000)
				b.ReportMetric(g.memory, "memory-B/entry")
				b.ReportMetric(g.runsOnDisk, "reads/lookup")
				b.ReportMetric(float64(g.lookup), "cpu-ns/lookup")
				b.ReportMetric(float64(g.add), "cpu-ns/add")
			}
		})
	}
}

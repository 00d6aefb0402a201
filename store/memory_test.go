package store

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/race"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

const (
	// memoryChild is the environment variable that makes the test binary run as the child process of TestMemoryStaysWithinItsBound. Its
	// value is the directory of the store.
	memoryChild = "SIGNPOST_TEST_MEMORY_DIR"

	memoryGiven = 32 << 20
	// memorySlack is the memory that the child may use in addition to the store's budget and its own initial size. It covers garbage,
	// stacks, a chunk of multihashes, the writer's buffers, and memoryUnused bytes of fragmentation in C's malloc.
	memorySlack  = 14 << 20
	memoryUnused = 6 << 20
)

// TestMemoryStaysWithinItsBound runs a child process that writes 2 million multihashes and 7,000 small records to an on-disk store with 32
// MiB of memory. The workload includes flushes, splits, compactions, removals and lookups. The child's peak memory use may grow by at most
// that budget plus memorySlack.
func TestMemoryStaysWithinItsBound(t *testing.T) {
	if dir := os.Getenv(memoryChild); dir != "" {
		useMemory(t, dir)
		return
	}
	if race.Enabled || testing.Short() {
		t.Skip("much data, and the race detector takes memory of its own")
	}
	if _, err := os.Stat("/proc/self/status"); err != nil {
		t.Skipf("no /proc: %v", err)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), memoryChild+"="+t.TempDir(), "N=2000000",
		"MALLOC_ARENA_MAX=2") // limits malloc's arenas, as cmd/signpost does
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	storetest.Must(t, err)
}

func useMemory(t *testing.T, dir string) {
	n, err := strconv.Atoi(os.Getenv("N"))
	storetest.Must(t, err)
	before := int64(peakBytes())
	// Limit the Go heap in the same way as cmd/signpost.
	debug.SetMemoryLimit(memoryGiven - OffHeapBytes(memoryGiven) + memorySlack - memoryUnused)
	s, err := Open(Config{Dir: dir, MemoryBytes: memoryGiven, ReserveBytes: -1})
	storetest.Must(t, err)
	c, rng := storetest.NewChain("pub", "prov"), rand.New(rand.NewPCG(1, 2))
	mhs := make([]multihash.Multihash, 16384)
	for i := range mhs {
		mhs[i] = storetest.MH(0)
	}
	another := func(mhs []multihash.Multihash) []multihash.Multihash {
		for _, mh := range mhs {
			for k := 2; k < len(mh); k += 8 {
				binary.LittleEndian.PutUint64(mh[k:], rng.Uint64())
			}
		}
		return mhs
	}
	find := func(mhs []multihash.Multihash, want int) {
		t.Helper()
		for _, mh := range mhs {
			if got, err := s.Find(mh); err != nil || len(got) != want {
				t.Fatalf("found %v %v, want %d", got, err, want)
			}
		}
	}
	told := func(what string) {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		t.Logf("%s: peak %d MiB above the %d at the start, of which Go has %d", what, (int64(peakBytes())-before)>>20, before>>20, (m.Sys-m.HeapReleased)>>20)
	}
	small := n / 300
	for put, k := 0, 0; put < n; k++ {
		w := begin(t, s, c.Next(fmt.Sprintf("large %d", k), "m"))
		for range 5 {
			storetest.Must(t, w.Put(another(mhs)))
			put += len(mhs)
		}
		storetest.Must(t, w.Commit())
		find(mhs[:200], 1)
		for i := range small * 5 * len(mhs) / n {
			write(t, s, c.Next(fmt.Sprintf("small %d %d", k, i), strings.Repeat("metadata", 10)), storetest.Content, another(mhs[:10])...)
			find(mhs[:1], 1)
		}
	}
	told("put")
	storetest.Must(t, s.Sync(), s.state.TruncateLog(t.Context(), true))
	for k := 0; k*5*len(mhs) < n; k += 2 {
		write(t, s, c.Next(fmt.Sprintf("large %d", k), "m"), storetest.Removal)
	}
	storetest.Must(t, s.Compact(t.Context()))
	told("half removed, compacted")
	find(another(mhs), 0)
	told("looked up")
	storetest.Must(t, s.Close())
	if peak := int64(peakBytes()) - before; peak > memoryGiven+memorySlack {
		t.Errorf("%d MiB above the start, given %d", peak>>20, memoryGiven>>20)
	}
}

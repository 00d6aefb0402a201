package ingest

import (
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The default concurrency must follow GOMAXPROCS, which the runtime derives from the container's CPU limit. NumCPU would count all CPUs of
// the host.
func TestConcurrencyFollowsTheCPULimitNotTheHost(t *testing.T) {
	limit := runtime.NumCPU() + 5
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(limit))
	cfg := openNode(t, vfs.NewMem()).i.cfg
	for configured, want := range map[int]int{0: limit, 3: 3} {
		cfg.Processors = configured
		i, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if got := i.cpuSlots.free - spareCPUSlots; got != want {
			t.Errorf("Processors %d, GOMAXPROCS %d: sized for %d CPUs, want %d", configured, limit, got, want)
		}
		if err := i.Close(); err != nil {
			t.Error(err)
		}
	}
}

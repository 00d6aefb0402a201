package bench

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestBenchScaleSparsePages runs signpost serve with the default settings on 3 TB of sparse page files. It compares the CPU time of
// lookups with and without the Go memory limit. It needs 4 GB of memory, and runs only with SIGNPOST_BENCH=1.
func TestBenchScaleSparsePages(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	s := harness.StartServed(t, harness.WorkDir(t), "sparse", "--scrub-interval", "0") // a scrub would find that the pages are invalid
	s.Stop()
	prepare := exec.CommandContext(t.Context(), "go", "test", "-C", repository, "./store/postings", "-vet=off", "-run", "^$",
		"-bench", "OpenSparsePages", "-benchtime", "1x", "-sparse", filepath.Join(s.Dir, "store", "postings"))
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("cannot write the sparse pages: %v\n%s", err, out)
	}
	var limited, unlimited float64
	for range 2 {
		limited += measureMisses(t, s)
		unlimited += measureMisses(t, s, "GOMEMLIMIT=off")
	}
	t.Logf("the default limit needs %.2f times the CPU time per lookup", limited/unlimited)
}

// measureMisses starts a stopped machine with additional environment variables, and returns its CPU time per miss in microseconds.
func measureMisses(t *testing.T, s *harness.Served, env ...string) float64 {
	began := time.Now()
	s.Prepare = func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, env...) }
	s.Launch()
	defer s.Stop()
	s.AwaitReady()
	harness.Eventually(t, "a miss is conclusive", func() error {
		return harness.Miss(s.HTTP, harness.Multihashes("absent", 1)[0], http.StatusNotFound, "")
	})
	start, cpuBefore := time.Since(began), harness.CPUTime(t, s.Process)
	f, err := load{addr: harness.HostPort(s.HTTP), conns: 16, every: 4 * time.Millisecond, seed: fmt.Sprint(began)}.run(10 * time.Second)
	if err != nil || f.undecided > 0 {
		t.Fatalf("got %d failed lookups and the error %v, want none", f.undecided, err)
	}
	cost := perUnit(harness.CPUTime(t, s.Process)-cpuBefore, len(f.took))
	t.Logf("%v: ready after %.1f s, %.0f µs per lookup, peak memory %d MiB", env, start.Seconds(), cost,
		harness.PeakMemory(t, s.Process)>>20)
	return cost
}

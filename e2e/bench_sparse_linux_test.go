package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// TestBenchScaleSparsePages runs signpost serve with the default settings on 3 TB of sparse page files. It compares the CPU time of
// lookups with and without the Go memory limit. It needs 4 GB of memory, and runs only with SIGNPOST_BENCH=1.
func TestBenchScaleSparsePages(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	s := startServed(t, workDir(t), "sparse", "--scrub-interval", "0") // a scrub would find that the pages are invalid
	s.stop()
	prepare := exec.CommandContext(t.Context(), "go", "test", "-C", "..", "./store/postings", "-vet=off", "-run", "^$",
		"-bench", "OpenSparsePages", "-benchtime", "1x", "-sparse", filepath.Join(s.dir, "store", "postings"))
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
func measureMisses(t *testing.T, s *served, env ...string) float64 {
	began := time.Now()
	s.prepare = func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, env...) }
	s.launch()
	defer s.stop()
	s.ready()
	eventually(t, "a miss is conclusive", func() error { return miss(s.HTTP, multihashes("absent", 1)[0], http.StatusNotFound, "") })
	start, cpuBefore := time.Since(began), cpuTime(t, s.process)
	f, err := load{addr: hostport(s.HTTP), conns: 16, every: 4 * time.Millisecond, seed: fmt.Sprint(began)}.run(10 * time.Second)
	if err != nil || f.undecided > 0 {
		t.Fatalf("got %d failed lookups and the error %v, want none", f.undecided, err)
	}
	cost := perUnit(cpuTime(t, s.process)-cpuBefore, len(f.took))
	t.Logf("%v: ready after %.1f s, %.0f µs per lookup, peak memory %d MiB", env, start.Seconds(), cost, peakMemory(t, s.process)>>20)
	return cost
}

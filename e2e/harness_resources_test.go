package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// diskUse returns the number of bytes that the files below dir occupy on disk.
func diskUse(t *testing.T, dir string) int64 {
	t.Helper()
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return ignoreGone(err)
		}
		info, err := d.Info()
		if err != nil {
			return ignoreGone(err)
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			sum += st.Blocks * 512
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

// ignoreGone ignores the error for a file that a concurrent compaction has deleted.
func ignoreGone(err error) error {
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

// cpuTime returns the user and system time that the process has used.
func cpuTime(t *testing.T, p *process) time.Duration {
	t.Helper()
	return cpuOf(t, p.daemon.PID())
}

// cpuOf is like cpuTime for any process ID.
func cpuOf(t *testing.T, pid int) time.Duration {
	t.Helper()
	used, err := rig.CPUOf(pid)
	if err != nil {
		t.Fatal(err)
	}
	return used
}

// ownCPU returns the user and system time that the test process has used.
func ownCPU(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// diskReads returns the number of bytes that the kernel has read from disk for the process. Page cache hits are not included.
func diskReads(t *testing.T, p *process) int64 {
	t.Helper()
	return procNumber(t, p, "io", "read_bytes:")
}

// peakMemory returns the peak resident memory of the process in bytes.
func peakMemory(t *testing.T, p *process) int64 {
	t.Helper()
	return procNumber(t, p, "status", "VmHWM:") << 10
}

// procNumber returns the number that follows name in one of the process's files in /proc.
func procNumber(t *testing.T, p *process, file, name string) int64 {
	t.Helper()
	n, err := p.daemon.ProcNumber(file, name)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

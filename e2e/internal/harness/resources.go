package harness

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// DiskUse returns the number of bytes that the files below dir occupy on disk.
func DiskUse(t *testing.T, dir string) int64 {
	t.Helper()
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return IgnoreGone(err)
		}
		info, err := d.Info()
		if err != nil {
			return IgnoreGone(err)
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

// IgnoreGone ignores the error for a file that a concurrent compaction has deleted.
func IgnoreGone(err error) error {
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

// CPUTime returns the user and system time that the process has used.
func CPUTime(t *testing.T, p *Process) time.Duration {
	t.Helper()
	return CPUOf(t, p.Daemon.PID())
}

// CPUOf is like CPUTime for any process ID.
func CPUOf(t *testing.T, pid int) time.Duration {
	t.Helper()
	used, err := rig.CPUOf(pid)
	if err != nil {
		t.Fatal(err)
	}
	return used
}

// OwnCPU returns the user and system time that the test process has used.
func OwnCPU(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// DiskReads returns the number of bytes that the kernel has read from disk for the process. Page cache hits are not included.
func DiskReads(t *testing.T, p *Process) int64 {
	t.Helper()
	return ProcNumber(t, p, "io", "read_bytes:")
}

// PeakMemory returns the peak resident memory of the process in bytes.
func PeakMemory(t *testing.T, p *Process) int64 {
	t.Helper()
	return ProcNumber(t, p, "status", "VmHWM:") << 10
}

// ProcNumber returns the number that follows name in one of the process's files in /proc.
func ProcNumber(t *testing.T, p *Process, file, name string) int64 {
	t.Helper()
	n, err := p.Daemon.ProcNumber(file, name)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

package store

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpuSeconds returns the user and system CPU time that this process has used.
func cpuSeconds() float64 {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		panic(err) // impossible with valid arguments
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
}

// procNumber returns the number after "name:" in a Linux /proc file, or 0 if there is none.
func procNumber(file, name string) (n uint64) {
	b, err := os.ReadFile(file)
	if err != nil {
		return 0
	}
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), name+":"); ok {
			if _, err := fmt.Sscan(value, &n); err != nil {
				return 0
			}
			return n
		}
	}
	return 0
}

// peakBytes returns the peak resident memory of this process, and residentBytes the current amount.
func peakBytes() uint64     { return procNumber("/proc/self/status", "VmHWM") << 10 }
func residentBytes() uint64 { return procNumber("/proc/self/status", "VmRSS") << 10 }

// ioWrittenBytes returns the kernel's count of the bytes that this process has written to disk, including dirty pages. It excludes data
// that was truncated before it reached the disk.
func ioWrittenBytes() uint64 {
	const file = "/proc/self/io"
	return procNumber(file, "write_bytes") - procNumber(file, "cancelled_write_bytes")
}

// machine returns the model name of the CPU.
func machine() (s string) {
	b, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "unknown processor"
	}
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		if name, value, ok := strings.Cut(lines.Text(), ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return "unknown processor"
}

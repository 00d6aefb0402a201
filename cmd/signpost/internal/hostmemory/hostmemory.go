// Package hostmemory finds out how much memory the process may use. That is the lowest of these limits:
//
//   - the machine's memory, according to the kernel and to /proc/meminfo, in which lxcfs shows the limit of an LXC container;
//   - the limits of the process's control group and its ancestors, in both versions of control groups;
//   - the process's resource limits for its data and its address space.
//
// Any source may be missing or unreadable, and then limits nothing.
package hostmemory

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/pbnjay/memory"
)

// unlimited exceeds any real limit.
const unlimited int64 = math.MaxInt64

// Available returns the lowest limit in bytes. If none is known, the result exceeds any budget.
func Available() int64 {
	limit := limitIn(os.DirFS("/"))
	if total := memory.TotalMemory(); total > 0 {
		return int64(min(total, uint64(limit)))
	}
	return limit
}

// limitIn returns the lowest limit that the kernel's files below root show.
func limitIn(root fs.FS) int64 {
	total := numberAfter(read(root, "/proc/meminfo"), "MemTotal:")
	return min(total, cgroupLimit(root), resourceLimit(root))
}

// resourceLimit returns the limit that ulimit -d and -v, or systemd's LimitDATA and LimitAS, leave for data.
func resourceLimit(root fs.FS) int64 {
	limits, status := read(root, "/proc/self/limits"), read(root, "/proc/self/status")
	space := numberAfter(limits, "Max address space")
	mapped, data := numberAfter(status, "VmSize:"), numberAfter(status, "VmData:")
	if space != unlimited && mapped != unlimited && data < mapped {
		space = max(space-(mapped-data), 0) // the binary, and the large ranges that the Go runtime reserves without using them
	}
	return min(space, numberAfter(limits, "Max data size"))
}

// read returns the content of the file with an absolute name, or "".
func read(root fs.FS, name string) string {
	content, _ := fs.ReadFile(root, strings.TrimPrefix(path.Clean(name), "/")) // see the package comment
	return string(content)
}

// numberAfter returns the size in bytes on the first line that starts with label. If there is no such line, or it has a word such as "max"
// instead of a positive number, the result is unlimited.
func numberAfter(content, label string) int64 {
	for line := range strings.Lines(content) {
		rest, found := strings.CutPrefix(line, label)
		fields := strings.Fields(rest)
		if !found || len(fields) == 0 {
			continue
		}
		unit := int64(1)
		if fields[len(fields)-1] == "kB" {
			unit = 1 << 10
		}
		number, err := strconv.ParseInt(fields[0], 10, 64)
		if err != nil || number <= 0 || number > unlimited/unit {
			return unlimited
		}
		return number * unit
	}
	return unlimited
}

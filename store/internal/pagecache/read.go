//go:build linux && !race

package pagecache

import (
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Reader reads one file's data from the page cache without blocking. After cache misses, it backs off: a number of
// subsequent calls return false without trying. It is safe for concurrent use.
type Reader struct {
	backoff atomic.Int32 // reads to skip after the next miss; grows eightfold on a miss and halves on a hit
	skip    atomic.Int32 // remaining reads to skip
}

// maxBackoff is the maximum number of reads that are skipped after a cache miss. A mostly uncached file reaches this
// limit. Misses must be rare, because a miss makes the kernel allocate memory. That can take milliseconds, which is too
// long for a call that bypasses the Go scheduler.
const maxBackoff = 1024

// Read fills b with the file's data at the given offset. If it returns false, the caller must fall back to an ordinary
// read.
func (r *Reader) Read(fd uintptr, b []byte, at int64) bool {
	if r.skip.Load() > 0 {
		r.skip.Add(-1)
		return false
	}
	to := unix.Iovec{Base: unsafe.SliceData(b)}
	to.SetLen(len(b))
	n, _, errno := syscall.RawSyscall6(unix.SYS_PREADV2, fd, uintptr(unsafe.Pointer(&to)), 1, uintptr(at), uintptr(at>>32), unix.RWF_NOWAIT)
	pause := r.backoff.Load()
	if errno != 0 || int(n) != len(b) {
		r.backoff.Store(min(8*pause+1, maxBackoff))
		r.skip.Store(pause)
		return false
	}
	if pause > 0 {
		r.backoff.Store(pause / 2)
	}
	return true
}

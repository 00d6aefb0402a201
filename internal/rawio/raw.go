//go:build linux && !race

package rawio

import (
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Cache reads one file's data from the page cache without blocking. After misses it backs off, by skipping a number of
// reads. It is safe for concurrent use.
type Cache struct {
	pause atomic.Int32 // reads to skip after the next miss; grows eightfold on a miss and halves on a hit
	skip  atomic.Int32 // remaining reads to skip
}

// longestPause is the maximum backoff, which a mostly uncached file reaches. A miss makes the kernel allocate memory,
// which can take milliseconds. Such delays must be rare in a call that bypasses the scheduler.
const longestPause = 1024

// Read fills b from offset at of the file. If it returns false, the caller must fall back to an ordinary read.
func (c *Cache) Read(fd uintptr, b []byte, at int64) bool {
	if c.skip.Load() > 0 {
		c.skip.Add(-1)
		return false
	}
	to := unix.Iovec{Base: unsafe.SliceData(b)}
	to.SetLen(len(b))
	n, _, errno := syscall.RawSyscall6(unix.SYS_PREADV2, fd, uintptr(unsafe.Pointer(&to)), 1, uintptr(at), uintptr(at>>32), unix.RWF_NOWAIT)
	pause := c.pause.Load()
	if errno != 0 || int(n) != len(b) {
		c.pause.Store(min(8*pause+1, longestPause))
		c.skip.Store(pause)
		return false
	}
	if pause > 0 {
		c.pause.Store(pause / 2)
	}
	return true
}

// Conn wraps a TCP connection so that its reads and writes use raw system calls. It returns other connections
// unchanged.
func Conn(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	rc := &conn{Conn: c, raw: raw}
	rc.in.try = func(fd uintptr) bool { return rc.in.call(unix.SYS_READ, fd) != unix.EAGAIN }
	rc.out.try = func(fd uintptr) bool { _ = rc.out.call(unix.SYS_WRITE, fd); return true }
	return rc
}

// One in every ordinaryEvery reads is an ordinary system call, which keeps sysmon awake. If a client sends requests
// continuously, the connection's goroutine never blocks, and only sysmon can preempt it.
const ordinaryEvery = 64

// conn tries a raw system call first. It falls back to the wrapped connection for the rare cases: EOF, expired
// deadlines, and a full send buffer.
type conn struct {
	net.Conn
	raw     syscall.RawConn
	in, out direction
	reads   uint // guarded by in.mu
}

// direction holds the arguments and results of the current read or write, so that calls do not allocate.
type direction struct {
	mu    sync.Mutex
	try   func(fd uintptr) (done bool)
	b     []byte
	n     int
	errno syscall.Errno
}

func (d *direction) call(trap, fd uintptr) syscall.Errno {
	n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(d.b))), uintptr(len(d.b)))
	d.n, d.errno = max(int(n), 0), errno
	return errno
}

// move transfers b and returns the number of bytes transferred. with is the Read or Write method of the RawConn.
func (d *direction) move(with func(func(uintptr) bool) error, b []byte) int {
	d.b, d.n, d.errno = b, 0, 0
	_ = with(d.try) // the fallback call reports the same error
	d.b = nil
	return d.n
}

func (c *conn) Read(b []byte) (int, error) {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	if c.reads++; c.reads%ordinaryEvery != 0 && len(b) > 0 {
		if n := c.in.move(c.raw.Read, b); n > 0 {
			return n, nil
		}
		// Report the error now, because a socket reports a reset only once and the fallback would miss it.
		if errno := c.in.errno; errno != 0 && errno != unix.EAGAIN && errno != unix.EINTR {
			return 0, &net.OpError{Op: "read", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(),
				Err: os.NewSyscallError("read", errno)}
		}
	}
	return c.Conn.Read(b)
}

func (c *conn) Write(b []byte) (int, error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	n := c.out.move(c.raw.Write, b)
	if n == len(b) && n > 0 {
		return n, nil
	}
	rest, err := c.Conn.Write(b[n:])
	return n + rest, err
}

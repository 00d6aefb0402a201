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

// Cache reads what the page cache has of one file. It is safe for concurrent use.
type Cache struct {
	pause atomic.Int32 // reads that are not tried after a miss: grows eightfold with a miss, halves with a hit
	skip  atomic.Int32 // what is left of the pause
}

// longestPause is that of a file that is mostly on disk. A miss has the kernel look for memory, which can
// take milliseconds: that must be rare in a call that the scheduler does not know of.
const longestPause = 1024

// Read fills b from the file. If it returns false, the caller has to read in the ordinary way.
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

// Conn returns a connection that behaves as c, with cheaper reads and writes if c is one of TCP.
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

// ordinaryEvery is how often a read is an ordinary one. If a client sends requests without a pause, the
// connection's goroutine never waits, and only the monitor thread can interrupt it.
const ordinaryEvery = 64

// conn leaves to the ordinary calls what is rare: the end, deadlines, a full buffer.
type conn struct {
	net.Conn
	raw     syscall.RawConn
	in, out direction
	reads   uint // under in.mu
}

// direction has the arguments and results of one call at a time, so that a call allocates nothing.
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

// move returns how many bytes were moved. with is the RawConn's Read or Write.
func (d *direction) move(with func(func(uintptr) bool) error, b []byte) int {
	d.b, d.n, d.errno = b, 0, 0
	_ = with(d.try) // the ordinary call meets that error again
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
		if errno := c.in.errno; errno != 0 && errno != unix.EAGAIN && errno != unix.EINTR { // a socket tells of a reset only once
			return 0, &net.OpError{Op: "read", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError("read", errno)}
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

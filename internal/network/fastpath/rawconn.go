//go:build linux && !race

package fastpath

import (
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// RawConn wraps a TCP connection so that its reads and writes use raw system calls. It returns other connections
// unchanged.
func RawConn(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	rc := &rawConn{Conn: c, raw: raw}
	rc.in.try = func(fd uintptr) bool { return rc.in.call(unix.SYS_READ, fd) != unix.EAGAIN }
	rc.out.try = func(fd uintptr) bool {
		_ = rc.out.call(unix.SYS_WRITE, fd)
		return true
	}
	return rc
}

// ordinaryEvery is the number of reads per ordinary system call; the other reads use raw system calls. The ordinary
// calls keep the runtime's sysmon thread awake. If a client sends requests continuously, the connection's goroutine
// never blocks, and only sysmon can preempt it.
const ordinaryEvery = 64

// rawConn tries a raw system call first. It falls back to the wrapped connection for the rare cases: EOF, expired
// deadlines, and a full send buffer.
type rawConn struct {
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

// transfer reads into or writes from b, and returns the number of bytes transferred. Its first argument is the Read or
// Write method of the syscall.RawConn.
func (d *direction) transfer(with func(func(uintptr) bool) error, b []byte) int {
	d.b, d.n, d.errno = b, 0, 0
	_ = with(d.try) // on an error, the caller retries on the wrapped connection, which reports it
	d.b = nil
	return d.n
}

// NetConn returns the wrapped connection, like the method of tls.Conn.
func (c *rawConn) NetConn() net.Conn { return c.Conn }

func (c *rawConn) Read(b []byte) (int, error) {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.reads++
	if c.reads%ordinaryEvery != 0 && len(b) > 0 {
		if n := c.in.transfer(c.raw.Read, b); n > 0 {
			return n, nil
		}
		// Return the error now. A socket reports a connection reset only once, so the fallback read below would miss
		// it.
		if errno := c.in.errno; errno != 0 && errno != unix.EAGAIN && errno != unix.EINTR {
			return 0, &net.OpError{Op: "read", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(),
				Err: os.NewSyscallError("read", errno)}
		}
	}
	return c.Conn.Read(b)
}

func (c *rawConn) Write(b []byte) (int, error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	n := c.out.transfer(c.raw.Write, b)
	if n == len(b) && n > 0 {
		return n, nil
	}
	rest, err := c.Conn.Write(b[n:])
	return n + rest, err
}

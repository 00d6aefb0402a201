//go:build linux && !race

package rawio

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/net/nettest"
	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pair() (a, b net.Conn, err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer ln.Close()
	if a, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		return nil, nil, err
	}
	b, err = ln.Accept()
	return a, b, err
}

func TestAConnKeepsThePromisesOfNetConn(t *testing.T) {
	nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
		if a, b, err = pair(); err != nil {
			return nil, nil, nil, err
		}
		if Conn(a) == a {
			t.Error("a connection of TCP stays as it is")
		}
		return Conn(a), Conn(b), func() { _, _ = a.Close(), b.Close() }, nil
	})
}

func TestAWriteBeyondTheBufferComesWhole(t *testing.T) {
	a, b, err := pair()
	must(t, err)
	defer b.Close()
	must(t, a.(*net.TCPConn).SetWriteBuffer(64<<10))
	sent := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer a.Close()
		if n, err := Conn(a).Write(sent); n != len(sent) || err != nil {
			t.Errorf("wrote %d bytes, %v", n, err)
		}
	}()
	if got, err := io.ReadAll(Conn(b)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes, %v; want the %d that were sent", len(got), err, len(sent))
	}
}

func TestAResetIsNoEnd(t *testing.T) {
	a, b, err := pair()
	must(t, err)
	defer b.Close()
	must(t, errors.Join(a.(*net.TCPConn).SetLinger(0), a.Close()))
	c := Conn(b)
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read: %v", err)
	}
	if n, err := c.Write([]byte("late")); n != 0 || !errors.Is(err, syscall.EPIPE) {
		t.Errorf("write: %d, %v", n, err)
	}
}

func TestTheCacheGivesAllOrNothing(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	must(t, err)
	defer f.Close()
	const at = 5<<30 + 4096 // beyond 32 bits; the file is a hole up to there
	want, got := bytes.Repeat([]byte("page"), 1024), make([]byte, 4096)
	_, err = f.WriteAt(want, at)
	must(t, err)
	_, err = unix.Preadv2(int(f.Fd()), [][]byte{got}, at, unix.RWF_NOWAIT) // not every file system can
	clear(got)
	var c Cache
	if read := c.Read(f.Fd(), got, at); read != (err == nil) || read && !bytes.Equal(got, want) {
		t.Errorf("read: %v, %q…; preadv2 says %v", read, got[:8], err)
	}
	if c.Read(f.Fd(), got, at+1) {
		t.Error("read beyond the end")
	}
	if read := c.Read(f.Fd(), got, at); read != (err == nil) {
		t.Errorf("read after a single miss: %v", read)
	}
	for range 2 * longestPause {
		c.Read(f.Fd(), got, at+1)
	}
	skipped := 0
	for skipped <= longestPause && !c.Read(f.Fd(), got, at) {
		skipped++
	}
	if err == nil && (skipped < 100 || skipped > longestPause) {
		t.Errorf("%d reads are skipped after many misses", skipped)
	}
	if c.Read(^uintptr(0), got, 0) {
		t.Error("read without a file")
	}
}

//go:build linux && !race

package fastpath

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"

	"golang.org/x/net/nettest"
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

func TestConnImplementsNetConn(t *testing.T) {
	nettest.TestConn(t, func() (a, b net.Conn, stop func(), err error) {
		if a, b, err = pair(); err != nil {
			return nil, nil, nil, err
		}
		if RawConn(a) == a {
			t.Error("a connection of TCP stays as it is")
		}
		return RawConn(a), RawConn(b), func() { _, _ = a.Close(), b.Close() }, nil
	})
}

func TestConnCompletesWriteBeyondBuffer(t *testing.T) {
	a, b, err := pair()
	must(t, err)
	defer b.Close()
	must(t, a.(*net.TCPConn).SetWriteBuffer(64<<10))
	sent := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer a.Close()
		if n, err := RawConn(a).Write(sent); n != len(sent) || err != nil {
			t.Errorf("wrote %d bytes, %v", n, err)
		}
	}()
	if got, err := io.ReadAll(RawConn(b)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes, %v; want the %d that were sent", len(got), err, len(sent))
	}
}

func TestConnResetIsNotEOF(t *testing.T) {
	a, b, err := pair()
	must(t, err)
	defer b.Close()
	must(t, errors.Join(a.(*net.TCPConn).SetLinger(0), a.Close()))
	c := RawConn(b)
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read: %v", err)
	}
	if n, err := c.Write([]byte("late")); n != 0 || !errors.Is(err, syscall.EPIPE) {
		t.Errorf("write: %d, %v", n, err)
	}
}

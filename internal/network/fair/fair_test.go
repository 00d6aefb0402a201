package fair

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func addrOf(name byte) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, name}) }

func TestClientsTakeTurnsInAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQueue(1, 5)
		if !q.TryEnter() || q.TryEnter() {
			t.Fatal("want exactly one operation to run")
		}
		outcomes := make(chan string, 10)
		for _, name := range strings.Fields("a1 a2 a3 a4 a5 a6 b1 b2 b3") {
			go func() {
				if err := q.Enter(WithClient(t.Context(), addrOf(name[0]))); errors.Is(err, ErrFull) {
					outcomes <- "-" + name
					return
				}
				outcomes <- name
				q.Leave()
			}()
			synctest.Wait()
		}
		q.Leave()
		synctest.Wait()
		var got []string
		for len(outcomes) > 0 {
			got = append(got, <-outcomes)
		}
		if want := strings.Fields("-a6 -a5 -a4 -b3 a1 b1 a2 b2 a3"); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestQueueForgetsCanceledWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQueue(1, 1)
		q.TryEnter()
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := q.Enter(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
			cancel()
		}
		q.Leave()
		if !q.TryEnter() || len(q.waiting.accounts) > 0 {
			t.Errorf("the queue is not free, or remembers %d clients", len(q.waiting.accounts))
		}
	})
}

func TestLargestClientLosesSlots(t *testing.T) {
	s := NewSlots(10)
	acquire := func(name byte, size int) *Slot { return s.Acquire(WithClient(t.Context(), addrOf(name)), size) }
	slots := []*Slot{acquire('a', 6), acquire('a', 2), acquire('a', 2)}
	if acquire('a', 1) != nil {
		t.Error("got a slot beyond the capacity")
	}
	slots = append(slots, acquire('b', 4))
	if acquire('b', 2) != nil {
		t.Error("a client displaced one that uses no more")
	}
	for n, want := range []bool{false, true, true, false} {
		displaced := false
		select {
		case <-slots[n].Displaced():
			displaced = true
		default:
		}
		if displaced != want {
			t.Errorf("slot %d: displaced is %t, want %t", n, displaced, want)
		}
		slots[n].Release()
	}
	if acquire('c', 10) == nil || acquire('c', 1) != nil {
		t.Error("the capacity has changed")
	}
}

// testConn is a connection that only records whether it is closed.
type testConn struct {
	net.Conn
	from   netip.Addr
	closed bool
}

func (c *testConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.from, 1))
}

func (c *testConn) Close() error {
	c.closed = true
	return nil
}

// testListener is a Conns that accepts the connections of its method open.
type testListener struct {
	net.Listener
	conns *Conns
	all   []*testConn
}

func newTestListener(capacity int) *testListener {
	l := new(testListener)
	l.conns = LimitConns(l, capacity, func(netip.Addr, int) {})
	return l
}

func (l *testListener) Accept() (net.Conn, error) { return l.all[len(l.all)-1], nil }

func (l *testListener) open(from netip.Addr, busy bool) {
	c := &testConn{from: from}
	l.all = append(l.all, c)
	_, _ = l.conns.Accept()
	if busy {
		l.conns.open[c].requests.Add(1)
	}
}

func (l *testListener) closed() (indexes []int) {
	for n, c := range l.all {
		if c.closed {
			indexes = append(indexes, n)
		}
	}
	return indexes
}

func TestWhichConnectionLoses(t *testing.T) {
	const many = "abcdefghijklmnopqrstuvwxy0123456789+-*/=<>()[]"
	// Each character is a connection of the client with that name. An upper-case one is busy. The last one does not fit.
	for conns, want := range map[string]int{
		"baaac":           1,
		"bAaAc":           2,
		"bAAAc":           3,
		"bAAAa":           4,
		"aaaaa":           0,
		"ZZ" + many + "z": 2, // no client is large
	} {
		l := newTestListener(len(conns) - 1)
		for _, name := range conns {
			lower := strings.ToLower(string(name))
			l.open(addrOf(lower[0]), lower != string(name))
		}
		if got := l.closed(); !slices.Equal(got, []int{want}) {
			t.Errorf("%s: connections %v are closed, want only %d", conns, got, want)
		}
	}
}

func TestConnectionInUseSurvivesALeakAtItsAddress(t *testing.T) {
	l := newTestListener(10)
	for range 11 {
		l.open(addrOf('a'), false)
	}
	inUse := l.all[5]
	r := new(http.Request).WithContext(l.conns.ConnContext(t.Context(), inUse))
	for range 100 {
		MarkBusy(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(nil, r)
		l.open(addrOf('a'), false)
	}
	if inUse.closed {
		t.Error("the connection in use is closed")
	}
}

func TestAddressesOfOneIPv6HostAreOneClient(t *testing.T) {
	l := newTestListener(4)
	l.open(addrOf('a'), false)
	for n := range 10 {
		l.open(netip.MustParseAddr(fmt.Sprint("2001:db8::", n)), false)
	}
	if l.all[0].closed {
		t.Error("the other client's connection is closed")
	}
}

func TestDrainWaitsForEvictedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestListener(1)
		l.open(addrOf('a'), false)
		l.open(addrOf('a'), false)
		l.conns.ConnState(l.all[1], http.StateHijacked)
		l.conns.ConnState(l.all[0], http.StateIdle)
		if l.conns.Drain(time.Second) {
			t.Error("drained while the server still has a connection")
		}
		time.AfterFunc(time.Millisecond, func() { l.conns.ConnState(l.all[0], http.StateClosed) })
		if !l.conns.Drain(time.Second) || len(l.conns.usage.accounts) > 0 {
			t.Error("not drained after all connections have ended")
		}
	})
}

func TestOpenConnectionsAreBounded(t *testing.T) {
	const capacity, conns = 20, 100
	for _, busy := range []bool{false, true} {
		l := newTestListener(capacity)
		for n := range conns {
			l.open(addrOf(byte(n%7)), busy)
		}
		if open := conns - len(l.closed()); open != capacity {
			t.Errorf("busy is %t: %d connections are open, want %d", busy, open, capacity)
		}
	}
}

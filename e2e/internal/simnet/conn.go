package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

// conn is one end of a connection.
type conn struct {
	host    *Host
	addr    netip.AddrPort
	peer    *conn
	link    Link
	latency time.Duration
	dialed  bool // this is the client's end

	changed  *sync.Cond  // wakes a blocked Read
	alarm    *time.Timer // broadcasts on changed at the next arrival or at the read deadline
	reading  bool
	incoming []segment
	err      error // not nil once this end is closed or broken

	readDeadline, writeDeadline time.Time
}

// segment is data in flight, or the end of the stream if err is not nil.
type segment struct {
	arrival time.Time
	data    []byte
	err     error
}

func newConn(h *Host, addr netip.AddrPort, link Link, latency time.Duration) *conn {
	c := &conn{host: h, addr: addr, link: link, latency: latency, changed: sync.NewCond(&h.net.mu)}
	c.alarm = time.AfterFunc(time.Hour, func() {
		h.net.mu.Lock()
		defer h.net.mu.Unlock()
		c.changed.Broadcast()
	})
	c.alarm.Stop()
	h.net.conns[c] = struct{}{}
	return c
}

func (c *conn) stalled() bool { return c.host.hung || c.peer.host.hung || c.host.net.isCut(c.link) }

func passed(t time.Time) bool { return !t.IsZero() && !t.After(time.Now()) }

// setAlarm arranges for a blocked Read to wake up when it can return.
func (c *conn) setAlarm() {
	next := c.readDeadline
	if len(c.incoming) > 0 && !c.stalled() && (next.IsZero() || c.incoming[0].arrival.Before(next)) {
		next = c.incoming[0].arrival
	}
	switch {
	case !c.reading || next.IsZero():
		c.alarm.Stop()
	case passed(next):
		c.changed.Broadcast()
	default:
		c.alarm.Reset(time.Until(next))
	}
}

func (c *conn) Read(p []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	defer c.alarm.Stop()
	for {
		switch {
		case c.err != nil:
			return 0, c.opError("read", c.err)
		case passed(c.readDeadline):
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case len(c.incoming) > 0 && passed(c.incoming[0].arrival) && !c.stalled():
			return c.receive(p)
		}
		c.reading = true
		c.setAlarm()
		c.changed.Wait()
		c.reading = false
	}
}

// receive reads from the first segment, which has arrived.
func (c *conn) receive(p []byte) (int, error) {
	s := &c.incoming[0]
	if s.err == io.EOF {
		return 0, io.EOF
	}
	if s.err != nil {
		return 0, c.opError("read", s.err)
	}
	n := copy(p, s.data)
	s.data = s.data[n:]
	if len(s.data) == 0 {
		c.incoming = c.incoming[1:]
	}
	return n, nil
}

// throttledSegment is the size of a segment on a throttled link. Write notices a failure or a deadline between segments.
const throttledSegment = 16 << 10

func (c *conn) Write(p []byte) (written int, err error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		n := len(p) - written
		if rate := c.host.net.bandwidth[c.link]; rate > 0 {
			n = min(n, throttledSegment)
			c.changed.L.Unlock()
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
			c.changed.L.Lock()
		}
		if c.err != nil {
			return written, c.opError("write", c.err)
		}
		if passed(c.writeDeadline) {
			return written, c.opError("write", os.ErrDeadlineExceeded)
		}
		if n > 0 {
			c.send(segment{data: bytes.Clone(p[written : written+n])})
		}
		written += n
		if written == len(p) {
			return written, nil
		}
	}
}

func (c *conn) send(s segment) {
	c.host.net.traffic[c.link] += len(s.data)
	if c.peer.err == nil {
		s.arrival = time.Now().Add(c.latency)
		c.peer.incoming = append(c.peer.incoming, s)
		c.peer.setAlarm()
	}
}

// end makes this end fail with local. The other end gets remote after the data that is in flight.
func (c *conn) end(local, remote error) {
	if c.err == nil {
		c.err = local
		c.send(segment{err: remote})
		c.changed.Broadcast()
		delete(c.host.net.conns, c)
	}
}

func (c *conn) Close() error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.end(net.ErrClosed, io.EOF)
	return nil
}

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetWriteDeadline(t) // never fails
	return c.SetReadDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.readDeadline = t
	c.setAlarm()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.writeDeadline = t
	return nil
}

package fastpath

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"time"
)

const (
	// readBufferSize is the size of a connection's read buffer. Longer requests are left to net/http.
	readBufferSize = 4 << 10
	// watchAfter is how long a request runs before the server starts to watch for a client disconnect. Watching costs as much as
	// a lookup, so it must not start merely because the server is busy.
	watchAfter = time.Second
	// deadlineSlack is how far a connection's deadline may deviate from the nominal timeout. The tolerance saves most
	// requests the cost of updating the deadline.
	deadlineSlack = 5 * time.Second
)

// serverConn serves the lookups of one connection sequentially.
type serverConn struct {
	l        *Listener
	conn     net.Conn
	parser   parser
	w        ResponseWriter
	in       [readBufferSize]byte
	buffered int // number of unprocessed bytes at the start of the buffer c.in

	readUntil, writeUntil time.Time

	timer   *time.Timer        // calls the watch method after watchAfter
	cancel  context.CancelFunc // cancels the context that all requests on the connection share
	watched chan int           // receives the number of bytes that c.watch added to c.in
}

// newServerConn prepares to serve conn. state is nil unless the connection uses TLS.
func newServerConn(l *Listener, conn net.Conn, state *tls.ConnectionState) *serverConn {
	ctx, cancel := context.WithCancel(l.ctx)
	if l.server.ConnContext != nil {
		ctx = l.server.ConnContext(ctx, conn)
	}
	c := &serverConn{
		l:       l,
		conn:    conn,
		parser:  newParser(ctx, conn.RemoteAddr().String()),
		w:       ResponseWriter{conn: conn, header: make(http.Header)},
		cancel:  cancel,
		watched: make(chan int, 1),
	}
	c.parser.template.TLS = state
	c.timer = time.AfterFunc(time.Hour, c.watch)
	c.timer.Stop()
	return c
}

// serve handles requests until it reads one that the fast path does not support. It then returns the unprocessed bytes
// and true. It returns false if the connection must be closed.
func (c *serverConn) serve() (rest []byte, ok bool) {
	defer c.cancel()
	timeout := c.l.server.ReadHeaderTimeout
	minBytes := 1
	for {
		for c.buffered < minBytes {
			if c.buffered > 0 { // a request has started to arrive
				timeout = c.l.server.ReadHeaderTimeout
			}
			if !c.read(timeout) {
				return nil, false
			}
		}
		r, size := c.parser.parse(c.in[:c.buffered])
		if size == 0 {
			_ = c.conn.SetDeadline(time.Time{})
			return c.in[:c.buffered], true
		}
		if !c.serveRequest(r, size) {
			return nil, false
		}
		timeout = c.l.server.IdleTimeout
		minBytes = 4 // so that a stray line break does not start a new request
	}
}

// read waits for more input, for up to approximately the given timeout, and appends it to c.in. It returns false if the
// connection has failed or the server is shutting down.
func (c *serverConn) read(timeout time.Duration) bool {
	if until := time.Now().Add(timeout); until.Sub(c.readUntil).Abs() > deadlineSlack {
		c.readUntil = until.Add(deadlineSlack / 2)
		_ = c.conn.SetReadDeadline(c.readUntil)
	}
	if c.parser.template.TLS != nil {
		// TLS replies to a key update during a read. If that write misses the deadline of the previous response, all later writes fail.
		c.writeUntil = time.Time{}
		_ = c.conn.SetWriteDeadline(c.readUntil)
	}
	select {
	case <-c.l.stopping: // check again: setting the deadline may have overwritten Shutdown's deadline
		return false
	default:
	}
	n, err := c.conn.Read(c.in[c.buffered:])
	c.buffered += n
	return n > 0 || err == nil
}

// serveRequest serves r, which occupies the first size bytes of c.in, and reports whether the connection can be reused.
func (c *serverConn) serveRequest(r *http.Request, size int) bool {
	if until := time.Now().Add(c.l.server.WriteTimeout); until.After(c.writeUntil) {
		c.writeUntil = until.Add(deadlineSlack)
		_ = c.conn.SetWriteDeadline(c.writeUntil)
	}
	c.buffered = copy(c.in[:], c.in[size:c.buffered])
	c.w.reset()
	if c.buffered == 0 {
		c.timer.Reset(watchAfter)
		defer c.unwatch()
	}
	if !c.handle(r) {
		return false
	}
	ok := c.w.end()
	if c.w.deadlineChanged {
		c.readUntil, c.writeUntil = time.Time{}, time.Time{}
	}
	return ok
}

// handle calls the handler. It returns false if the handler panicked.
func (c *serverConn) handle(r *http.Request) (ok bool) {
	defer func() {
		if !ok {
			_ = recover() // package api has already logged the panic
		}
	}()
	c.l.server.Handler.ServeHTTP(&c.w, r)
	return true
}

// watch reads from the connection while a slow request runs, and cancels the request's context if the client
// disconnects. All requests on the connection share that context. Canceling it is safe, because no request can follow a
// disconnect.
func (c *serverConn) watch() {
	n, err := c.conn.Read(c.in[:1])
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.cancel()
	}
	c.watched <- n
}

// unwatch prevents the watch method from starting. If that method is already running, unwatch interrupts it and waits
// for it to return.
func (c *serverConn) unwatch() {
	if c.timer.Stop() {
		return
	}
	_ = c.conn.SetReadDeadline(time.Unix(1, 0))
	c.buffered = <-c.watched
	c.readUntil = time.Time{}
}

package api

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/rawio"
)

// quickListener implements the HTTP fast path. For a typical lookup, net/http costs more than the handler does, because
// of its general parser, its buffers, and the goroutine that detects client disconnects.
//
// quickListener therefore reads each new non-TLS connection itself. As long as the requests are simple lookups (see
// quickRequest.parse), it calls the server's handler directly. At the first other request, it hands the connection and
// the unprocessed bytes to net/http, which receives them through Accept and keeps the connection from then on. A
// connection holds one slot of the gate, whichever path serves it.
type quickListener struct {
	*gate
	handler http.Handler
	ctx     context.Context // base context for requests

	others chan net.Conn // connections handed to net/http
	failed chan error    // accept errors, passed to net/http, which retries temporary ones
	ending chan struct{} // closed at shutdown, to stop reading requests

	mu    sync.Mutex
	conns map[net.Conn]struct{} // connections on the fast path; nil after shutdown
	wg    sync.WaitGroup
}

func newQuickListener(ctx context.Context, g *gate, h http.Handler) *quickListener {
	l := &quickListener{gate: g, handler: h, ctx: ctx, others: make(chan net.Conn), failed: make(chan error),
		ending: make(chan struct{}), conns: make(map[net.Conn]struct{})}
	go l.accept()
	return l
}

func (l *quickListener) accept() {
	for {
		conn, err := l.gate.Accept()
		if err != nil {
			select {
			case l.failed <- err:
				continue
			case <-l.closed:
				return
			}
		}
		conn = rawio.Conn(conn)
		if _, secure := conn.(*tls.Conn); secure || !l.add(conn) {
			l.hand(conn)
			continue
		}
		go func() {
			rest, ok := newQuickConn(l, conn).serve()
			l.remove(conn)
			if ok {
				l.hand(&rereadConn{conn, rest})
				return
			}
			_ = conn.Close()
			l.release()
		}()
	}
}

// rereadConn is a connection that replays bytes that were already read before it reads new ones.
type rereadConn struct {
	net.Conn
	first []byte
}

func (c *rereadConn) Read(b []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.first)
	c.first = c.first[n:]
	return n, nil
}

func (l *quickListener) add(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns == nil {
		return false
	}
	l.conns[conn] = struct{}{}
	l.wg.Add(1)
	return true
}

func (l *quickListener) remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
	l.wg.Done()
}

// hand passes conn to net/http, or closes it if the listener is closed.
func (l *quickListener) hand(conn net.Conn) {
	select {
	case l.others <- conn:
	case <-l.closed:
		_ = conn.Close()
		l.release()
	}
}

// Accept returns the next connection that the fast path does not serve.
func (l *quickListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.others:
		return conn, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// shutdown waits for running lookups to finish and closes all fast-path connections. If ctx is done first, it closes
// the connections immediately and returns false.
func (l *quickListener) shutdown(ctx context.Context) bool {
	l.mu.Lock()
	conns := l.conns
	if l.conns = nil; conns != nil {
		close(l.ending)
	}
	for conn := range conns {
		_ = conn.SetReadDeadline(time.Unix(1, 0))
	}
	l.mu.Unlock()
	if waitFor(&l.wg, ctx.Done()) {
		return true
	}
	for conn := range conns {
		_ = conn.Close()
	}
	return false
}

const (
	// quickBuffer is the size of a connection's read buffer. Longer requests are left to net/http.
	quickBuffer = 4 << 10
	// watchAfter is how long a request runs before the server starts to watch for a client disconnect.
	watchAfter = 20 * time.Millisecond
	// deadlineSlack is how far a connection's deadline may deviate from the nominal timeout. The tolerance saves most
	// requests the cost of updating the deadline.
	deadlineSlack = 5 * time.Second
)

// quickConn serves the lookups of one connection sequentially.
type quickConn struct {
	l       *quickListener
	conn    net.Conn
	request quickRequest
	w       quickResponse
	in      [quickBuffer]byte
	have    int // number of unprocessed bytes at the start of in

	readUntil, writeUntil time.Time

	timer   *time.Timer        // runs watch after watchAfter
	cancel  context.CancelFunc // cancels the context that all requests on the connection share
	watched chan int           // receives the number of bytes that watch read into in
}

func newQuickConn(l *quickListener, conn net.Conn) *quickConn {
	ctx, cancel := context.WithCancel(l.ctx)
	c := &quickConn{l: l, conn: conn, cancel: cancel, request: newQuickRequest(ctx, conn.RemoteAddr().String()), watched: make(chan int, 1)}
	c.w.conn, c.w.header = conn, make(http.Header)
	c.timer = time.AfterFunc(time.Hour, c.watch)
	c.timer.Stop()
	return c
}

// serve handles requests until it reads one that the fast path does not support. It then returns the unprocessed bytes
// and true. It returns false if the connection must be closed.
func (c *quickConn) serve() (rest []byte, ok bool) {
	defer c.cancel()
	within, least := readHeaderTimeout, 1
	// After the first request, wait for 4 bytes, so that a stray line break does not start a new request.
	for ; ; within, least = idleTimeout, 4 {
		for c.have < least {
			if c.have > 0 { // a request has started to arrive
				within = readHeaderTimeout
			}
			if !c.read(within) {
				return nil, false
			}
		}
		r, size := c.request.parse(c.in[:c.have])
		if size == 0 {
			_ = c.conn.SetDeadline(time.Time{})
			return c.in[:c.have], true
		}
		if !c.answer(r, size) {
			return nil, false
		}
	}
}

// read waits up to about within for more input and appends it to c.in. It returns false if the connection has failed or
// the server is shutting down.
func (c *quickConn) read(within time.Duration) bool {
	if until := time.Now().Add(within); until.Sub(c.readUntil).Abs() > deadlineSlack {
		c.readUntil = until.Add(deadlineSlack / 2)
		_ = c.conn.SetReadDeadline(c.readUntil)
	}
	if closed(c.l.ending) { // check now, because the call above may have overwritten the shutdown deadline
		return false
	}
	n, err := c.conn.Read(c.in[c.have:])
	c.have += n
	return n > 0 || err == nil
}

// answer serves r, which occupies the first size bytes of c.in, and reports whether the connection can be reused.
func (c *quickConn) answer(r *http.Request, size int) bool {
	if until := time.Now().Add(WriteTimeout); until.After(c.writeUntil) {
		c.writeUntil = until.Add(deadlineSlack)
		_ = c.conn.SetWriteDeadline(c.writeUntil)
	}
	c.have = copy(c.in[:], c.in[size:c.have])
	c.w.reset()
	if c.have == 0 {
		c.timer.Reset(watchAfter)
		defer c.unwatch()
	}
	if !c.handle(r) {
		return false
	}
	ok := c.w.end()
	if c.w.timed {
		c.readUntil, c.writeUntil = time.Time{}, time.Time{}
	}
	return ok
}

// handle calls the handler. It returns false if the handler panicked.
func (c *quickConn) handle(r *http.Request) (ok bool) {
	defer func() {
		if !ok {
			_ = recover() // logPanics has already logged the panic
		}
	}()
	c.l.handler.ServeHTTP(&c.w, r)
	return true
}

// watch reads from the connection while a slow request runs, and cancels the request's context if the client
// disconnects. All requests on the connection share that context, which is safe because no further request can follow.
func (c *quickConn) watch() {
	n, err := c.conn.Read(c.in[:1])
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.cancel()
	}
	c.watched <- n
}

// unwatch prevents watch from starting, or interrupts it and waits for it to return.
func (c *quickConn) unwatch() {
	if c.timer.Stop() {
		return
	}
	_ = c.conn.SetReadDeadline(time.Unix(1, 0))
	c.have = <-c.watched
	c.readUntil = time.Time{}
}

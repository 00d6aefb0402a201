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

// quickListener serves plain lookups itself, with the server's handler, and hands every
// other connection to the server with what was read of it. For a lookup, net/http costs more
// than the handler: a goroutine that waits for the client to leave, a parser, buffers.
type quickListener struct {
	*gate
	handler http.Handler
	ctx     context.Context // of requests

	others chan net.Conn // for net/http
	failed chan error    // the listener's own, for net/http: it tries again after those that pass
	ending chan struct{} // closed when no more requests are read

	mu    sync.Mutex
	conns map[net.Conn]struct{} // nil once no more are taken
	wg    sync.WaitGroup
}

func newQuickListener(ctx context.Context, g *gate, h http.Handler) *quickListener {
	l := &quickListener{gate: g, handler: h, ctx: ctx, others: make(chan net.Conn), failed: make(chan error), ending: make(chan struct{}), conns: make(map[net.Conn]struct{})}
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

// rereadConn is a connection whose first bytes were read already.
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

// hand gives a connection to net/http, or ends it if that takes no more.
func (l *quickListener) hand(conn net.Conn) {
	select {
	case l.others <- conn:
	case <-l.closed:
		_ = conn.Close()
		l.release()
	}
}

// Accept returns connections that are not served quickly.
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

// shutdown lets lookups that are running finish, and ends all connections. It reports
// whether that was possible until ctx ended; then it cuts them off.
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
	// quickBuffer is what is read of a connection at once: longer requests are left to
	// net/http.
	quickBuffer = 4 << 10
	// watchAfter is how long a request runs until it is noticed that its client leaves.
	watchAfter = 20 * time.Millisecond
	// deadlineSlack is how much longer than promised a deadline may be: so most requests
	// need not move it.
	deadlineSlack = 5 * time.Second
)

// quickConn serves lookups of one connection, one after the other.
type quickConn struct {
	l       *quickListener
	conn    net.Conn
	request quickRequest
	w       quickResponse
	in      [quickBuffer]byte
	have    int // bytes in in

	readUntil, writeUntil time.Time

	timer   *time.Timer        // starts watch
	cancel  context.CancelFunc // ends the context of all requests
	watched chan int           // bytes that watch has read, behind those in in
}

func newQuickConn(l *quickListener, conn net.Conn) *quickConn {
	ctx, cancel := context.WithCancel(l.ctx)
	c := &quickConn{l: l, conn: conn, cancel: cancel, request: newQuickRequest(ctx, conn.RemoteAddr().String()), watched: make(chan int, 1)}
	c.w.conn, c.w.header = conn, make(http.Header)
	c.timer = time.AfterFunc(time.Hour, c.watch)
	c.timer.Stop()
	return c
}

// serve returns what was read of a request that is none of ours, and true; or false if the
// connection is to be closed.
func (c *quickConn) serve() (rest []byte, ok bool) {
	defer c.cancel()
	within, least := readHeaderTimeout, 1
	for ; ; within, least = idleTimeout, 4 { // a lone line break after a request is none
		for c.have < least {
			if c.have > 0 { // more is on its way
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

// read waits for the next request.
func (c *quickConn) read(within time.Duration) bool {
	if until := time.Now().Add(within); until.Sub(c.readUntil).Abs() > deadlineSlack {
		c.readUntil = until.Add(deadlineSlack / 2)
		_ = c.conn.SetReadDeadline(c.readUntil)
	}
	if closed(c.l.ending) { // whose deadline the one above may have replaced
		return false
	}
	n, err := c.conn.Read(c.in[c.have:])
	c.have += n
	return n > 0 || err == nil
}

// answer serves a request of size bytes, and tells whether the connection is still of use.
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

// handle is false if the handler gave up its answer.
func (c *quickConn) handle(r *http.Request) (ok bool) {
	defer func() {
		if !ok {
			_ = recover() // the handler's wrapper has logged it
		}
	}()
	c.l.handler.ServeHTTP(&c.w, r)
	return true
}

// watch cancels the request under way when its client leaves: it is the connection's last.
func (c *quickConn) watch() {
	n, err := c.conn.Read(c.in[:1])
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.cancel()
	}
	c.watched <- n
}

// unwatch ends watch, if that has begun.
func (c *quickConn) unwatch() {
	if c.timer.Stop() {
		return
	}
	_ = c.conn.SetReadDeadline(time.Unix(1, 0))
	c.have = <-c.watched
	c.readUntil = time.Time{}
}

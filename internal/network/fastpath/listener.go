package fastpath

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

// Handler marks the handler of a lookup listener. When api.Serve or api.ServeDraining receives a Handler, it enables
// the fast path. The wrapped handler must tolerate the differences that the package comment lists.
type Handler struct{ http.Handler }

// Listener serves connections with simple lookups itself. Its Accept method returns all other connections, for net/http
// to serve.
type Listener struct {
	inner  net.Listener
	server *http.Server
	ctx    context.Context // base context for requests

	others    chan net.Conn // connections passed to net/http
	failed    chan error    // accept errors, passed to net/http, which retries temporary ones
	stopping  chan struct{} // closed by Shutdown, to stop reading requests
	closed    chan struct{} // closed by Close
	closeOnce sync.Once

	mu    sync.Mutex
	conns map[net.Conn]struct{} // connections on the fast path; nil after Shutdown
	wg    sync.WaitGroup        // counts the connections on the fast path
}

// NewListener starts to accept connections from inner. The caller must pass the result to server.Serve, and call
// [Listener.Shutdown] when it stops the server. The contexts of simple lookups are derived from ctx.
//
// The fast path uses the server's Handler, ReadHeaderTimeout, IdleTimeout and WriteTimeout, which must all be set. If
// it closes a connection that net/http has never seen, it reports [http.StateClosed] to the server's ConnState hook. It
// reports no other states. The ConnContext hook is called again for a connection that is passed to net/http.
func NewListener(ctx context.Context, inner net.Listener, server *http.Server) *Listener {
	l := &Listener{
		inner:    inner,
		server:   server,
		ctx:      ctx,
		others:   make(chan net.Conn),
		failed:   make(chan error),
		stopping: make(chan struct{}),
		closed:   make(chan struct{}),
		conns:    make(map[net.Conn]struct{}),
	}
	go l.acceptLoop()
	return l
}

func (l *Listener) acceptLoop() {
	for {
		conn, err := l.inner.Accept()
		if err != nil {
			select {
			case l.failed <- err:
				continue
			case <-l.closed:
				return
			}
		}
		conn = RawConn(conn)
		if !l.add(conn) {
			l.handOver(conn)
			continue
		}
		go l.serve(conn)
	}
}

// serve serves the simple lookups of conn, and then closes it or passes it to net/http.
func (l *Listener) serve(conn net.Conn) {
	var state *tls.ConnectionState
	if secure, ok := conn.(*tls.Conn); ok {
		if state = l.handshake(secure); state == nil {
			l.remove(conn)
			l.handOver(conn)
			return
		}
	}
	rest, ok := newServerConn(l, conn, state).serve()
	l.remove(conn)
	switch {
	case !ok:
		l.closeConn(conn)
	case state != nil:
		l.handOver(secureReplayConn{&replayConn{conn, rest}, state})
	default:
		l.handOver(&replayConn{conn, rest})
	}
}

// handshake completes the TLS handshake, and returns the state of a connection that speaks HTTP/1.1. It returns nil if the client has
// chosen another protocol, or if the handshake has failed. The connection remembers the error, so net/http then reports it as usual.
func (l *Listener) handshake(conn *tls.Conn) *tls.ConnectionState {
	_ = conn.SetDeadline(time.Now().Add(l.server.ReadHeaderTimeout))
	select {
	case <-l.stopping: // setting the deadline may have overwritten Shutdown's deadline
		return nil
	default:
	}
	if conn.HandshakeContext(l.ctx) != nil {
		return nil
	}
	state := conn.ConnectionState()
	if state.NegotiatedProtocol != "" && state.NegotiatedProtocol != "http/1.1" {
		return nil
	}
	return &state
}

// add registers conn as a fast-path connection. It returns false after Shutdown.
func (l *Listener) add(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns == nil {
		return false
	}
	l.conns[conn] = struct{}{}
	l.wg.Add(1)
	return true
}

func (l *Listener) remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, conn)
	l.wg.Done()
}

// handOver passes conn to net/http, or closes it if the listener is closed.
func (l *Listener) handOver(conn net.Conn) {
	select {
	case l.others <- conn:
	case <-l.closed:
		l.closeConn(conn)
	}
}

// closeConn closes a connection that net/http has never seen.
func (l *Listener) closeConn(conn net.Conn) {
	_ = conn.Close()
	if l.server.ConnState != nil {
		l.server.ConnState(conn, http.StateClosed)
	}
}

// Accept returns the next connection that the fast path does not serve.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.others:
		return conn, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Addr returns the address of the wrapped listener.
func (l *Listener) Addr() net.Addr { return l.inner.Addr() }

// Close closes the wrapped listener. Connections on the fast path stay open until Shutdown.
func (l *Listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return l.inner.Close()
}

// Shutdown waits for running lookups to finish and closes all fast-path connections. If ctx is done first, it closes
// the connections immediately and returns the context's error. It may be called more than once.
func (l *Listener) Shutdown(ctx context.Context) error {
	l.mu.Lock()
	conns := l.conns
	l.conns = nil
	if conns != nil {
		close(l.stopping)
	}
	for conn := range conns {
		_ = conn.SetReadDeadline(time.Unix(1, 0))
	}
	l.mu.Unlock()

	finished := make(chan struct{})
	go func() {
		l.wg.Wait()
		close(finished)
	}()
	select {
	case <-finished:
		return nil
	case <-ctx.Done():
		for conn := range conns {
			_ = conn.Close()
		}
		return ctx.Err()
	}
}

// replayConn is a connection whose Read first returns the bytes that the fast path has already read, and then new data.
type replayConn struct {
	net.Conn
	first []byte
}

// NetConn returns the wrapped connection, like the method of tls.Conn.
func (c *replayConn) NetConn() net.Conn { return c.Conn }

func (c *replayConn) Read(b []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.first)
	c.first = c.first[n:]
	return n, nil
}

// secureReplayConn is a replayConn with TLS.
type secureReplayConn struct {
	*replayConn
	state *tls.ConnectionState
}

// ConnectionState returns the state from which net/http sets Request.TLS.
func (c secureReplayConn) ConnectionState() tls.ConnectionState { return *c.state }

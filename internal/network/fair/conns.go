package fair

import (
	"container/list"
	"context"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// largeShare defines a large client: one that has more than 1/largeShare of a listener's connections. If there is none, the listener is
// full because it has many clients. Its largest client is then probably a busy one, which should not lose to thousands of idle ones.
const largeShare = 16

// Conns is a listener that limits the number of open connections. It keeps accepting when it is full, because all clients share the
// kernel's accept queue. For each further connection, it closes the first of these that exists:
//
//  1. If the largest client is large (see largeShare), one of its idle connections. Otherwise an idle connection of any client.
//  2. The newest connection of the largest client, which may be the one just accepted.
//
// A connection is idle while no handler is running for it, so also before its first request. Among idle connections, a variant of the
// CLOCK algorithm chooses one that has not been used recently. It spares requests the cost of a lock and of reading the time.
//
// The server must use the methods ConnContext and ConnState as its hooks, and wrap its handler with [MarkBusy]. Connections are not
// wrapped, so that net/http still recognizes TLS connections.
type Conns struct {
	net.Listener
	capacity int
	onEvict  func(client netip.Addr, conns int)

	accepted atomic.Uint64 // the number of connections so far, which serves as the time

	mu    sync.Mutex
	usage usage
	clock list.List // the connections that count toward the capacity; the first one is examined next
	// open has the connections with which the server has not finished, including evicted ones. The keys are results of socketOf.
	open    map[net.Conn]*conn
	drained chan struct{} // closed when open becomes empty; nil unless Drain is waiting
}

// conn is the state of one connection.
type conn struct {
	listener *Conns
	socket   net.Conn
	account  *account
	// inClock and inAccount are its elements of Conns.clock and account.items. inClock is nil once it no longer counts.
	inClock, inAccount *list.Element

	requests   atomic.Int32  // the number of running handlers
	usedAt     atomic.Uint64 // when it was accepted, or last ended a request
	examinedAt uint64        // when it was accepted, or last spared because of usedAt
}

// LimitConns returns a listener that keeps at most capacity connections of ln open. After it has closed a connection to make room, it
// calls onEvict with that connection's client, and the number of connections that the client has left.
func LimitConns(ln net.Listener, capacity int, onEvict func(client netip.Addr, conns int)) *Conns {
	return &Conns{Listener: ln, capacity: capacity, onEvict: onEvict, open: make(map[net.Conn]*conn)}
}

// Accept returns the next connection. It may already be closed, if it was the one to lose.
func (l *Conns) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	evicted, left := l.add(accepted)
	if evicted != nil {
		_ = evicted.socket.Close()
		l.onEvict(evicted.account.client, left)
	}
	return accepted, nil
}

// add registers a connection. If that exceeds the capacity, it returns the connection to close, and how many others its client has.
func (l *Conns) add(accepted net.Conn) (evicted *conn, left int) {
	var client netip.Addr
	if remote, ok := accepted.RemoteAddr().(*net.TCPAddr); ok {
		client = ClientAt(remote.AddrPort().Addr())
	}
	c := &conn{listener: l, socket: socketOf(accepted), examinedAt: l.accepted.Add(1)}
	c.usedAt.Store(c.examinedAt)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[c.socket] = c
	c.account = l.usage.add(client, 1)
	c.inAccount = c.account.items.PushBack(c)
	c.inClock = l.clock.PushBack(c)
	if l.usage.total <= l.capacity {
		return nil, 0
	}
	evicted = l.choose(c)
	l.free(evicted)
	return evicted, evicted.account.used
}

// choose returns the connection to close because newest does not fit.
func (l *Conns) choose(newest *conn) *conn {
	largest := l.usage.largest()
	isLarge := largest.used > l.capacity/largeShare
	var oldest *conn // the least recently used candidate so far
	for range l.clock.Len() {
		c := l.clock.Front().Value.(*conn)
		l.clock.MoveToBack(c.inClock)
		if c == newest || isLarge && c.account != largest || c.requests.Load() > 0 {
			continue
		}
		usedAt := c.usedAt.Load()
		if usedAt <= c.examinedAt {
			return c
		}
		c.examinedAt = newest.examinedAt - 1 // any later request counts as a use
		if oldest == nil || usedAt < oldest.usedAt.Load() {
			oldest = c
		}
	}
	if oldest != nil {
		return oldest
	}
	if newest.account.used == largest.used {
		return newest
	}
	return largest.items.Back().Value.(*conn)
}

// free stops counting c toward the capacity.
func (l *Conns) free(c *conn) {
	if c.inClock == nil {
		return
	}
	l.clock.Remove(c.inClock)
	c.inClock = nil
	c.account.items.Remove(c.inAccount)
	l.usage.remove(c.account, 1)
}

// socketOf returns the connection below all wrappers of c. It identifies the connection, and closing it does not wait to send a TLS alert.
func socketOf(c net.Conn) net.Conn {
	for {
		wrapper, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			return c
		}
		c = wrapper.NetConn()
	}
}

type connKey struct{}

// ConnContext implements http.Server.ConnContext. The context has the connection's client (see [Client]).
func (l *Conns) ConnContext(ctx context.Context, accepted net.Conn) context.Context {
	l.mu.Lock()
	c := l.open[socketOf(accepted)]
	l.mu.Unlock()
	return context.WithValue(WithClient(ctx, c.account.client), connKey{}, c)
}

// ConnState implements http.Server.ConnState. It forgets a connection that is closed or hijacked. The server must report exactly one of
// these two states for each connection.
func (l *Conns) ConnState(accepted net.Conn, state http.ConnState) {
	if state != http.StateClosed && state != http.StateHijacked {
		return
	}
	socket := socketOf(accepted)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free(l.open[socket])
	delete(l.open, socket)
	if len(l.open) == 0 && l.drained != nil {
		close(l.drained)
		l.drained = nil
	}
}

// MarkBusy wraps h so that a connection is not idle while h runs. The contexts of requests must derive from [Conns.ConnContext].
func MarkBusy(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := r.Context().Value(connKey{}).(*conn)
		c.requests.Add(1)
		defer func() {
			c.usedAt.Store(c.listener.accepted.Load())
			c.requests.Add(-1)
		}()
		h.ServeHTTP(w, r)
	})
}

// Drain waits up to d for the server to finish with all connections, and reports whether it did. The listener must already be closed.
func (l *Conns) Drain(d time.Duration) bool {
	drained := make(chan struct{})
	l.mu.Lock()
	isEmpty := len(l.open) == 0
	l.drained = drained
	l.mu.Unlock()
	if isEmpty {
		return true
	}
	select {
	case <-drained:
		return true
	case <-time.After(d):
		return false
	}
}

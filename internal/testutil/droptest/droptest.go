// Package droptest makes TCP connections unresponsive in tests, without root privileges. Its proxy stops forwarding
// connections without closing them.
package droptest

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// Proxy forwards loopback connections to a server, and can stop forwarding without closing them.
//
// Unlike a firewall that drops packets, the proxy still acknowledges TCP segments. The kernel therefore notices
// nothing, and only timeouts of the application detect a dropped connection.
type Proxy struct {
	listener net.Listener
	target   string
	running  sync.WaitGroup

	mu     sync.Mutex
	conns  []*conn // every connection accepted so far
	closed bool
}

type conn struct {
	client, server net.Conn
	dropped        atomic.Bool
	ended          atomic.Bool // one side has closed the connection
}

// NewProxy starts a proxy for the server at target, a host and port. The proxy stops when the test ends.
func NewProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{listener: listener, target: target}
	p.running.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

// Addr returns the host and port of the proxy.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// URL returns the base URL of an HTTP server behind the proxy.
func (p *Proxy) URL() string { return "http://" + p.Addr() }

// Drop makes the current connections unresponsive. The proxy discards their further traffic, and does not tell one side
// when the other closes. New connections are not affected.
func (p *Proxy) Drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.dropped.Store(true)
	}
}

// Open returns the number of connections that neither side has closed.
func (p *Proxy) Open() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	open := 0
	for _, c := range p.conns {
		if !c.ended.Load() {
			open++
		}
	}
	return open
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", p.target)
		if err != nil {
			_ = client.Close()
			continue
		}
		c := &conn{client: client, server: server}
		p.mu.Lock()
		p.conns = append(p.conns, c)
		if p.closed {
			c.close()
		}
		p.mu.Unlock()
		p.running.Go(func() { c.forward(server, client) })
		p.running.Go(func() { c.forward(client, server) })
	}
}

func (p *Proxy) close() {
	_ = p.listener.Close()
	p.mu.Lock()
	p.closed = true
	for _, c := range p.conns {
		c.close()
	}
	p.mu.Unlock()
	p.running.Wait()
}

// forward copies one direction of the connection until it ends.
func (c *conn) forward(to, from net.Conn) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if n > 0 && !c.dropped.Load() {
			_, _ = to.Write(buffer[:n]) // the other direction notices a failure
		}
		if err != nil {
			break
		}
	}
	c.ended.Store(true)
	if !c.dropped.Load() {
		c.close()
	}
}

func (c *conn) close() {
	_ = c.client.Close()
	_ = c.server.Close()
}

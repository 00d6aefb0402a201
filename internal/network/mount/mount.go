// Package mount lets several daemons in one process share a port.
//
// Each daemon gets a [Point] in place of a listener. api.Serve then installs the daemon's handler there, instead of accepting
// connections. The owner of the port routes requests to the Point.
package mount

import (
	"net"
	"net/http"
	"sync"
)

// VacantHeader is set in the response to a request that has reached no daemon, as at a Point without a handler.
const VacantHeader = "X-Signpost-Vacant"

// PublicHeader is set in a request that a member passes on from its public port, so that the request does not get the member's rights.
const PublicHeader = "X-Signpost-Public"

// Listener is a listener that takes a handler instead of returning connections.
type Listener interface {
	net.Listener
	// Mount installs a handler. The function unmount removes it, and returns a WaitGroup of its calls that are still running.
	Mount(h http.Handler) (unmount func() *sync.WaitGroup)
}

// Point is a Listener, and the handler that calls the mounted one. One daemon may use it after another. It is safe for
// concurrent use.
type Point struct {
	addr   net.Addr
	vacant string

	mu      sync.Mutex
	handler http.Handler
	running *sync.WaitGroup
}

// NewPoint returns a Point on the port at addr. Without a handler, it responds with 503 and the given text.
func NewPoint(addr net.Addr, vacant string) *Point { return &Point{addr: addr, vacant: vacant} }

// Mount implements Listener.
func (p *Point) Mount(h http.Handler) (unmount func() *sync.WaitGroup) {
	running := new(sync.WaitGroup)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handler, p.running = h, running
	return func() *sync.WaitGroup {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.handler = nil
		return running
	}
}

// IsMounted reports whether the Point has a handler.
func (p *Point) IsMounted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.handler != nil
}

// ServeHTTP calls the mounted handler.
func (p *Point) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !p.TryServe(w, r) {
		w.Header().Set(VacantHeader, "true")
		http.Error(w, p.vacant, http.StatusServiceUnavailable)
	}
}

// TryServe calls the mounted handler, and reports whether there is one.
func (p *Point) TryServe(w http.ResponseWriter, r *http.Request) bool {
	p.mu.Lock()
	h, running := p.handler, p.running
	if h == nil {
		p.mu.Unlock()
		return false
	}
	running.Add(1)
	p.mu.Unlock()
	defer running.Done()
	h.ServeHTTP(w, r)
	return true
}

// Accept always fails, because the connections belong to the owner of the port.
func (p *Point) Accept() (net.Conn, error) { return nil, net.ErrClosed }

// Close does nothing, because the port stays open for the other daemons.
func (p *Point) Close() error { return nil }

// Addr returns the address of the port.
func (p *Point) Addr() net.Addr { return p.addr }

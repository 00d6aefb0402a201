package ipnihttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/network/httpath"
)

// endpoint is either one HTTP address of a publisher or the set of all its libp2p addresses. The libp2p addresses form
// a single endpoint because libp2p chooses among them itself.
type endpoint struct {
	hc        *http.Client
	userAgent string
	peer      *peerState
	probing   bool         // the endpoint belongs to a Probe
	rtt       atomic.Int64 // round-trip time of the last response in nanoseconds; 0 if there was none

	addr multiaddr.Multiaddr
	to   *streamTarget           // nil for HTTP
	root *url.URL                // URL form of addr; nil for streams
	base atomic.Pointer[url.URL] // URL under which the chain is served; nil until a request has succeeded
}

// httpEndpoint returns the endpoint for addr, or nil if addr is not a direct HTTP address.
func (c *Client) httpEndpoint(id peer.ID, addr multiaddr.Multiaddr) *endpoint {
	roots := httpath.Servers([]multiaddr.Multiaddr{addr})
	if len(roots) == 0 || hasCircuit(addr) {
		return nil
	}
	transport, _ := peer.SplitAddr(addr)
	hc := c.clientFor(roots[0].Hostname()).http
	return &endpoint{hc: hc, userAgent: c.userAgent, peer: c.peers.Of(id), addr: transport, root: roots[0]}
}

// address returns the address at which the publisher was reached.
func (e *endpoint) address() multiaddr.Multiaddr {
	if e.to != nil {
		return e.to.address()
	}
	return e.addr
}

// ask fetches a resource from the endpoint. If the base URL is not known yet, it discovers that URL first.
//
// Discovery first tries the URL that includes Path, as the protocol specifies. If the response is 404 or 403, it tries
// the URL without Path, which very old publishers use. 403 is included because some object stores return it for missing
// objects.
func (e *endpoint) ask(ctx context.Context, r request) (*response, error) {
	if e.to != nil {
		ctx = context.WithValue(ctx, targetKey{}, e.to)
	}
	if base := e.base.Load(); base != nil {
		return e.get(ctx, base, r)
	}
	short := e.root
	var long *url.URL
	if e.to == nil {
		long = short.JoinPath(Path)
	} else {
		var err error
		if long, short, err = e.discover(ctx, r.forHead); err != nil {
			return nil, err
		}
	}
	a, err := e.try(ctx, long, r)
	// Over streams, the reference implementation responds to a wrong path with 400.
	wrongPath := hasStatus(err, http.StatusNotFound, http.StatusForbidden) || e.to != nil && hasStatus(err, http.StatusBadRequest)
	if short == nil || !wrongPath {
		return a, err
	}
	a, shortErr := e.try(ctx, short, r)
	switch {
	case servesChain(shortErr):
		return a, shortErr
	case errors.Is(err, ErrNotFound) &&
		(!gotResponse(shortErr) || statusOf(shortErr) >= http.StatusForbidden && !errors.Is(shortErr, ErrNotFound)):
		// The URL that includes /ipni/v1/ad returned 404, and the URL without it failed in another way. This is
		// probably an old publisher that serves the shorter URL and has a temporary problem, so report the second
		// error. Any other publisher would have answered the shorter URL with 404, 400 or an unrelated page.
		return nil, shortErr
	}
	return nil, err
}

// try fetches the resource from the given base URL. If the response is valid, it remembers that URL for later requests.
func (e *endpoint) try(ctx context.Context, base *url.URL, r request) (*response, error) {
	a, err := e.get(ctx, base, r)
	if err == nil {
		if err = r.check(a.body); err != nil {
			a.release()
			return nil, fmt.Errorf("fetch %s: %w: %w", base.JoinPath(r.resource), errImplausible, err)
		}
	}
	if servesChain(err) {
		e.base.Store(base)
	}
	return a, err
}

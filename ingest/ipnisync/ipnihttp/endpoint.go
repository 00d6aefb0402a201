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

	"github.com/signpost-index/signpost/internal/httpath"
)

// endpoint is one HTTP address of a publisher, or all of its stream addresses
// together: libp2p finds out itself which of them works.
type endpoint struct {
	hc        *http.Client
	userAgent string
	peer      *peerState
	probing   bool         // the endpoint belongs to a Probe
	rtt       atomic.Int64 // of the last answer, nanoseconds; 0: there was none

	addr multiaddr.Multiaddr
	to   *streamTarget           // nil for HTTP
	root *url.URL                // the address alone; nil for streams
	base atomic.Pointer[url.URL] // below which it serves; nil until it has served something
}

// httpEndpoint returns nil for an address that is not an HTTP one.
func (c *Client) httpEndpoint(id peer.ID, addr multiaddr.Multiaddr) *endpoint {
	roots := httpath.Servers([]multiaddr.Multiaddr{addr})
	if len(roots) == 0 || hasCircuit(addr) {
		return nil
	}
	transport, _ := peer.SplitAddr(addr)
	return &endpoint{hc: c.http, userAgent: c.userAgent, peer: c.peers.Of(id), addr: transport, root: roots[0]}
}

// address is where the publisher was reached.
func (e *endpoint) address() multiaddr.Multiaddr {
	if e.to != nil {
		return e.to.address()
	}
	return e.addr
}

// ask fetches below the URL that is known to work. Before one is known, it asks with Path, as
// the protocol says, and without it, as very old publishers have it, if the answer is 404 or 403.
// Some object stores answer 403 for what is missing.
func (e *endpoint) ask(ctx context.Context, r request) (*answer, error) {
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
	// Over streams the reference's publisher says 400 if the path is the other one.
	wrongPath := hasStatus(err, http.StatusNotFound, http.StatusForbidden) || e.to != nil && hasStatus(err, http.StatusBadRequest)
	if short == nil || !wrongPath {
		return a, err
	}
	a, shortErr := e.try(ctx, short, r)
	switch {
	case served(shortErr):
		return a, shortErr
	case errors.Is(err, ErrNotFound) && (!answered(shortErr) || statusOf(shortErr) >= http.StatusForbidden && !errors.Is(shortErr, ErrNotFound)):
		// An old publisher in trouble has not said "not found". Others say that, or 400, or answer with any page.
		return nil, shortErr
	}
	return nil, err
}

// try asks below one URL and settles for it if the answer is right.
func (e *endpoint) try(ctx context.Context, base *url.URL, r request) (*answer, error) {
	a, err := e.get(ctx, base, r)
	if err == nil {
		if err = r.check(a.body); err != nil {
			a.release()
			return nil, fmt.Errorf("fetch %s: %w: %w", base.JoinPath(r.resource), errImplausible, err)
		}
	}
	if served(err) {
		e.base.Store(base)
	}
	return a, err
}

package deadconn

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

// Guard discards idle connections that are probably dead. Connections to a server are usually dropped together, and
// without a Guard each dead connection would make one request wait for its whole timeout.
//
// When a request fails on a reused connection, other connections to that server become suspect if they were already
// idle when the request was sent. A suspect connection is closed when the transport selects it, and the transport then
// takes another one. Connections that are in use, and connections to other servers, are not affected.
//
// A Guard is safe for concurrent use.
type Guard struct {
	transport *http.Transport

	mu       sync.Mutex
	failedAt map[string]time.Time // by host and port: when the latest failed request was sent
}

// NewGuard returns a Guard for a transport, which must have an IdleConnTimeout.
func NewGuard(transport *http.Transport) *Guard {
	return &Guard{transport: transport, failedAt: make(map[string]time.Time)}
}

// RoundTrip sends a request through the transport.
func (g *Guard) RoundTrip(r *http.Request) (*http.Response, error) {
	for {
		resp, discarded, err := g.attempt(r)
		if err == nil || !discarded || r.GetBody == nil || r.Context().Err() != nil {
			return resp, err
		}
		// The Guard discarded the connection, so nothing was sent. Retry here, because the transport does not retry if
		// a write fails in the middle of a long body.
		r = r.WithContext(r.Context())
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
}

// attempt passes a request to the transport once. It also reports whether the last connection that the transport
// selected was discarded as suspect.
func (g *Guard) attempt(r *http.Request) (resp *http.Response, discarded bool, err error) {
	rewindable := r.Body == nil || r.Body == http.NoBody || r.GetBody != nil
	var reusedAt time.Time // zero unless the request was sent on a reused connection
	trace := &httptrace.ClientTrace{GetConn: func(string) {
		reusedAt, discarded = time.Time{}, false
	}}
	trace.GotConn = func(got httptrace.GotConnInfo) {
		now := time.Now()
		discarded = got.WasIdle && rewindable && g.isSuspect(r.URL.Host, now.Add(-got.IdleTime))
		if discarded {
			Discard(got)
		} else if got.Reused {
			reusedAt = now
		}
	}
	resp, err = g.transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	// Record the failure, unless the caller simply canceled the request, which says nothing about the connection. Any
	// cause other than context.Canceled, such as a timeout, is a failure.
	if err != nil && !reusedAt.IsZero() && !errors.Is(context.Cause(r.Context()), context.Canceled) {
		g.noteFailure(r.URL.Host, reusedAt)
	}
	return resp, discarded, err
}

// Discard closes a reused connection from within a GotConn hook. If the request has no body, the transport then sends
// it on another connection.
func Discard(got httptrace.GotConnInfo) {
	conn := got.Conn
	if tcp := tcpOf(conn); tcp != nil {
		conn = tcp // bypass TLS, whose Close would write to the dead connection
	}
	_ = conn.Close()
}

func (g *Guard) isSuspect(host string, idleSince time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return idleSince.Before(g.failedAt[host])
}

func (g *Guard) noteFailure(host string, sent time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.failedAt, func(_ string, at time.Time) bool { return time.Since(at) > g.transport.IdleConnTimeout })
	if sent.After(g.failedAt[host]) {
		g.failedAt[host] = sent
	}
}

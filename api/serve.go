package api

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/network/fair"
	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/network/httpheader"
	"github.com/signpost-index/signpost/internal/network/mount"
)

// Limits of every server. Unless noted otherwise, the timeouts and the connection limit match those of storetheindex.
const (
	readHeaderTimeout = 10 * time.Second // specific to Signpost; defends against slow-header attacks
	readTimeout       = 30 * time.Second // for requests with a body
	// WriteTimeout is the time allowed for a response, measured from the end of the request header. A streaming handler
	// extends it before each write with [http.ResponseController.SetWriteDeadline].
	//
	// This is an implementation detail of Signpost.
	WriteTimeout = 30 * time.Second
	// idleTimeout exceeds the time for which proxies reuse an idle connection: 600 seconds at Google's load balancer, and 900 at
	// Cloudflare. If the server closed it first, a request in flight would fail. Idle connections are the first to be evicted.
	idleTimeout    = 16 * time.Minute
	maxHeaderBytes = 64 << 10
	maxConns       = 8000
	// maxStreams limits the concurrent requests of one HTTP/2 connection. A browser opens only one, and queues further requests.
	maxStreams = 250
	// These limit the memory for the input of one HTTP/2 connection. Both default to 1 MiB.
	maxFrameBytes  = 16 << 10
	maxUnreadBytes = 256 << 10

	shutdownTimeout = 5 * time.Second
	// stragglerTimeout is how long shutdown waits for handlers to return after it has closed their connections.
	stragglerTimeout = time.Second
	// errorsPerSecond and errorBurst limit the messages of net/http, which logs every failed TLS handshake.
	errorsPerSecond = 5
	errorBurst      = 50
)

// Serve serves requests on ln with h until ctx is done, and then closes ln. It gives running requests up to five
// seconds to finish, then closes the remaining connections and cancels their contexts. When Serve returns, all handlers
// have returned, unless one ignores its context, in which case Serve logs an error.
//
// At most 8000 connections are served concurrently. To make room for another, Serve closes a connection of the client
// that has most, preferably an idle one. All HTTP/2 connections together can have as many concurrent requests, which
// clients share in the same way. A panic in a handler aborts only that handler's response. Serve returns nil if it
// stopped because ctx was done, and the listener's error otherwise.
//
// This is an implementation detail of Signpost.
func Serve(ctx context.Context, ln net.Listener, h http.Handler, log *slog.Logger) error {
	return ServeDraining(ctx, nil, ln, h, log)
}

// ServeDraining is like [Serve], but encourages clients to move to another server before it stops. Closing the draining
// channel starts that phase. Requests are still served until ctx is done, but responses carry "Connection: close" and
// [Draining] returns true for their contexts. If the channel is nil, the server never drains.
//
// This is an implementation detail of Signpost.
func ServeDraining(ctx context.Context, draining <-chan struct{}, ln net.Listener, h http.Handler, log *slog.Logger) error {
	return serve(ctx, draining, ln, h, log, maxConns)
}

// serve implements ServeDraining for the given number of connections.
func serve(ctx context.Context, draining <-chan struct{}, ln net.Listener, h http.Handler, log *slog.Logger, capacity int) error {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	if shared, ok := ln.(mount.Listener); ok {
		serveMounted(ctx, draining, shared, h, log) // the server of the shared port checks the protocol number
		return nil
	}
	// Requests outlive ctx by the grace period, so they need a separate context.
	base := context.WithValue(context.WithoutCancel(ctx), drainKey{}, draining)
	requests, cancelRequests := context.WithCancel(context.WithValue(base, stopKey{}, ctx.Done()))
	defer cancelRequests()
	lookups, useFastPath := h.(fastpath.Handler)
	if useFastPath {
		h = lookups.Handler
	}
	warning := rate.Sometimes{Interval: time.Minute}
	conns := fair.LimitConns(ln, capacity, func(client netip.Addr, left int) {
		warning.Do(func() {
			log.Warn("too many connections; closing some to make room", "listener", ln.Addr(), "client", client, "connections", left)
		})
	})
	h = fair.LimitStreams(logPanics(closeWhenDraining(protocol.Handler(h), draining), log), capacity)
	var running sync.WaitGroup // running handlers, including those of hijacked connections
	srv := &http.Server{
		Handler:           fair.MarkBusy(trackRunning(h, &running)),
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readHeaderTimeout, // trackRunning extends this for requests with a body
		WriteTimeout:      WriteTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(limitedLog{log.Handler(), rate.NewLimiter(errorsPerSecond, errorBurst)}, slog.LevelWarn),
		BaseContext:       func(net.Listener) context.Context { return requests },
		ConnContext:       conns.ConnContext,
		ConnState:         conns.ConnState,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          maxStreams,
			MaxReadFrameSize:              maxFrameBytes,
			MaxReceiveBufferPerConnection: maxUnreadBytes,
			MaxReceiveBufferPerStream:     maxUnreadBytes,
			WriteByteTimeout:              WriteTimeout, // the timeout of a response does not interrupt a blocked connection
		},
	}
	var listener net.Listener = conns
	shutdownFastPath := func(context.Context) error { return nil }
	if useFastPath {
		fast := fastpath.NewListener(requests, conns, srv)
		listener = fast
		shutdownFastPath = fast.Shutdown
	}
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(listener) }()

	var err error
	select {
	case err = <-failed:
	case <-ctx.Done():
		grace, cancel := context.WithTimeout(requests, shutdownTimeout)
		defer cancel()
		if errors.Join(srv.Shutdown(grace), shutdownFastPath(grace)) != nil {
			log.Info("requests aborted at shutdown", "elapsed", shutdownTimeout)
		}
		<-failed
	}
	_ = srv.Close() // the listener's own error, if any, was already returned by srv.Serve
	cancelRequests()
	_ = shutdownFastPath(requests) // does not wait, because the context is already canceled
	if !conns.Drain(stragglerTimeout) || !waitFor(&running, stragglerTimeout) {
		log.Error("request handler still running after shutdown")
	}
	return err
}

// limitedLog drops the messages that exceed a rate, so that unauthenticated clients cannot fill the disk.
type limitedLog struct {
	slog.Handler
	limiter *rate.Limiter
}

func (l limitedLog) Handle(ctx context.Context, record slog.Record) error {
	if !l.limiter.Allow() {
		return nil
	}
	return l.Handler.Handle(ctx, record)
}

// trackRunning wraps h so that the WaitGroup counts the calls of h that are in progress. The wrapper also extends the
// read deadline of requests with a body to readTimeout. Most requests have no body and so avoid the cost of setting a
// deadline.
func trackRunning(h http.Handler, running *sync.WaitGroup) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		running.Add(1)
		defer running.Done()
		if r.ContentLength != 0 {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(readTimeout))
		}
		h.ServeHTTP(w, r)
	})
}

// waitFor waits for the WaitGroup for at most the duration d, and reports whether its counter reached zero.
func waitFor(running *sync.WaitGroup, d time.Duration) bool {
	ended := make(chan struct{})
	go func() {
		running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return true
	case <-time.After(d):
		return false
	}
}

// logPanics logs a panic in h and aborts the response, so that the client sees a broken connection instead of a
// truncated success.
func logPanics(h http.Handler, log *slog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			v := recover()
			if v == nil {
				return
			}
			if err, ok := v.(error); !ok || !errors.Is(err, http.ErrAbortHandler) {
				log.Error("request handler panicked", "method", r.Method, "path", r.URL.Path,
					"panic", v, "stack", string(debug.Stack()))
			}
			panic(http.ErrAbortHandler)
		}()
		h.ServeHTTP(w, r)
	})
}

type drainKey struct{}

// Draining reports whether the server is about to stop, so that clients should switch to another server. ctx must be a
// request's context. Health checks use it.
//
// This is an implementation detail of Signpost.
func Draining(ctx context.Context) bool {
	draining, _ := ctx.Value(drainKey{}).(<-chan struct{})
	return closed(draining)
}

type stopKey struct{}

// Stopping returns a channel that is closed when the server starts to shut down. A handler that waits for an event must
// then respond, or its connection is closed five seconds later. ctx must be a request's context. The channel is nil if
// the request was not received by [Serve] or [ServeDraining].
//
// This is an implementation detail of Signpost.
func Stopping(ctx context.Context) <-chan struct{} {
	stopping, _ := ctx.Value(stopKey{}).(<-chan struct{})
	return stopping
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// closeWhenDraining adds "Connection: close" to responses while the server is draining, so that clients reconnect and
// can reach another server. Idle connections stay open, because closing one could race with a request in flight.
func closeWhenDraining(h http.Handler, draining <-chan struct{}) http.Handler {
	if draining == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if closed(draining) {
			w.Header().Set("Connection", "close")
		}
		h.ServeHTTP(w, r)
	})
}

// GuardLocal protects the handler of an unauthenticated loopback listener from web pages in a local browser. It
// responds with 403 unless both of these conditions hold:
//
//   - The Host header is "localhost" or a loopback address, with any port. This defeats DNS rebinding.
//   - The request does not come from a page of another origin, according to its Origin and Sec-Fetch-Site headers. Another local
//     port is another origin: an IPFS gateway serves anyone's pages there. A link from such a page is allowed.
//
// GuardLocal is not authentication: it admits any local process.
//
// This is an implementation detail of Signpost.
func GuardLocal(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !localHost(r.Host) {
			w.Header().Set(httpheader.ErrorKind, httpheader.KindNotLocalhost)
			Error(w, http.StatusForbidden,
				"this address answers only to localhost: use http://127.0.0.1 on the daemon's machine, "+
					"or start the daemon with a token file")
			return
		}
		isRemote := func(origin string) bool { return !localOrigin(origin) }
		if httpheader.IsCrossOrigin(r) || slices.ContainsFunc(r.Header.Values("Origin"), isRemote) {
			Error(w, http.StatusForbidden, "requests from web pages are refused here")
			return
		}
		h.ServeHTTP(w, r)
	})
}

// localHost reports whether a Host header, with or without a port, names the local machine.
func localHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	} else {
		host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	}
	return userinput.LocalHost(host)
}

// localOrigin reports whether an Origin header belongs to a page served from the local machine. It returns false for
// "null", the origin of sandboxed pages and local files.
func localOrigin(origin string) bool {
	u, err := url.Parse(origin)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") {
		return false
	}
	return localHost(u.Host)
}

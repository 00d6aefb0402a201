package ipnihttp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// request describes a resource to fetch from a publisher, independent of the address.
type request struct {
	resource   string // last element of the path
	hint       Hint   // may be empty
	limitBytes int64
	budget     *Budget // may be nil
	// forHead marks a request for the signed head. Head requests have their own timeout, and neither count toward the
	// publisher's concurrency limit nor lower it. They may go to an address from a forged announce, so an attacker
	// could otherwise slow down the requests to the real publisher.
	forHead bool
	// forEntries marks a request for one or more entries blocks; see stragglers.
	forEntries bool
	// check returns an error if the body cannot be the requested resource. It is used only while the client discovers
	// which address and path work. For later responses, verification is left to the caller.
	check func(body []byte) error
}

// response holds a successful response's decompressed body and its memory reservation.
type response struct {
	body   []byte
	memory *reservation
	rtt    time.Duration // time from sending the request to receiving the response headers
	proto  string        // such as HTTP/2.0
}

// release returns the body's memory to the budget. The body must not be used afterwards.
func (a *response) release() {
	if a != nil {
		a.memory.release()
	}
}

// maxConnectDuration limits how long a request waits to obtain a connection. Dialing has its own timeout, so this
// mainly limits the wait for a busy connection to become available.
const maxConnectDuration = 2 * time.Minute

// get performs one GET request for r.resource under base. Any status other than 200 results in a *StatusError.
func (e *endpoint) get(ctx context.Context, base *url.URL, r request) (*response, error) {
	u := base.JoinPath(r.resource)
	if !strings.HasPrefix(u.Path, "/") { // base has no path
		u.Path = "/" + u.Path
	}
	if r.forHead {
		return e.getWithTimeout(ctx, u, r, &e.peer.headTimeout)
	}
	if !e.peer.slots.TryAcquire(1) {
		if r.hint == HintAdvertisement && e.peer.spareTaken.CompareAndSwap(false, true) {
			a, err := e.getWithTimeout(ctx, u, r, &e.peer.blockTimeout)
			e.peer.releaseSpare(err)
			return a, err
		}
		if err := e.peer.slots.Acquire(ctx, 1); err != nil {
			return nil, fmt.Errorf("fetch %s: %w", u, err)
		}
	}
	a, err := e.getWithTimeout(ctx, u, r, &e.peer.blockTimeout)
	if ctx.Err() != nil { // cancellation says nothing about the publisher
		e.peer.slots.Release(1)
	} else {
		e.peer.releaseSlot(err)
	}
	return a, err
}

// getWithTimeout performs one GET within the publisher's current timeout, and raises that timeout if it expires. A
// probe always uses the initial timeout and does not change it.
func (e *endpoint) getWithTimeout(ctx context.Context, u *url.URL, r request, timeout *adaptiveTimeout) (*response, error) {
	limits := timeout.current()
	if e.probing {
		limits = timeout.initial()
	}
	e.peer.requests.Add(1)
	e.peer.inFlight.Add(1)
	defer e.peer.inFlight.Add(-1)
	wctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watched := r.forEntries && !e.probing
	var watch *stragglerWatch
	if watched {
		watch = e.peer.stragglers.watch(cancel)
		defer watch.close()
	}
	start := time.Now()
	a, err := e.exchange(wctx, cancel, u, r, limits, watch)
	if watched && ctx.Err() == nil {
		e.peer.stragglers.record(time.Since(start), err)
	}
	if err == nil {
		timeout.succeeded(time.Since(start))
		return a, nil
	}
	if cause := context.Cause(wctx); cause != nil && ctx.Err() == nil && !errors.Is(err, ErrStalled) && statusOf(err) == 0 {
		err = fmt.Errorf("fetch %s: %w", u, cause) // more informative than "context canceled"
	}
	switch {
	case errors.Is(err, ErrTimeout):
		e.peer.timeouts.Add(1)
	case errors.Is(err, ErrStalled):
		e.peer.stalls.Add(1)
	default:
		return nil, err
	}
	if e.probing || errors.Is(err, errStraggler) {
		return nil, err
	}
	return nil, &slowError{err, limits, timeout.expired(limits)}
}

// exchange sends one request and reads the response. If the publisher exceeds a time limit, exchange cancels the
// request with that limit as the cause. All redirects share one timeout for response headers.
func (e *endpoint) exchange(
	ctx context.Context, cancel context.CancelCauseFunc, u *url.URL, r request, limits timeouts, watch *stragglerWatch,
) (*response, error) {
	var asked time.Time
	var connected atomic.Bool
	cutOff := time.AfterFunc(maxConnectDuration, func() {
		if connected.Load() {
			cancel(fmt.Errorf("%w: the publisher took more than %v to respond", ErrTimeout, limits.answer))
		} else {
			cancel(fmt.Errorf("%w: no connection within %v", ErrTimeout, maxConnectDuration))
		}
	})
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) {
		if !connected.Swap(true) {
			asked = time.Now()
			cutOff.Reset(limits.answer)
			watch.start()
		}
	}})
	// Avoid http.NewRequest, which would parse the URL again.
	req := (&http.Request{Method: http.MethodGet, URL: u, Host: u.Host, Header: make(http.Header)}).WithContext(ctx)
	req.Header.Set("User-Agent", e.userAgent)
	if r.hint != "" {
		req.Header.Set(HintHeader, string(r.hint))
	}
	resp, err := e.hc.Do(req)
	cutOff.Stop()
	if err != nil {
		return nil, err // err already includes the URL
	}
	defer resp.Body.Close()
	a := &response{rtt: time.Since(asked), proto: resp.Proto}
	e.rtt.Store(int64(max(a.rtt, 1)))
	if resp.StatusCode != http.StatusOK {
		// Drain the body so that the connection can be reused, but do not wait long for it.
		cutOff.Reset(limits.stall)
		defer cutOff.Stop()
		_, _ = io.CopyN(io.Discard, resp.Body, maxDrainBytes)
		return nil, &StatusError{URL: u.String(), Code: resp.StatusCode, RetryAfter: retryAfter(resp.Header)}
	}
	if r.budget != nil {
		a.memory = &reservation{b: r.budget}
	}
	if resp.Header[blocksHeader] != nil {
		e.peer.manyServed.Store(true)
	}
	if a.body, err = e.readBody(ctx, cancel, resp, r.limitBytes, a.memory, limits, watch); err != nil {
		a.release()
		return nil, fmt.Errorf("fetch %s: %w", u, err)
	}
	return a, nil
}

// retryAfter parses the Retry-After header, which holds either seconds or a date. It returns zero if the header is
// missing or invalid.
func retryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if n, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(n) * time.Second
	}
	if t, err := http.ParseTime(text); err == nil {
		return max(time.Until(t), 0)
	}
	return 0
}

// The initial limits for reading a body. A body must deliver stallBytes within every stallWindow. That rate is a fifth
// of 64 kbit/s, so any usable link achieves it, but a body that trickles in is aborted. maxBodyDuration limits the time
// for the entire body, and allows an 8 MiB block at 28 KB/s.
const (
	stallWindow     = 10 * time.Second
	stallBytes      = 16 << 10
	maxBodyDuration = 5 * time.Minute
)

// firstBytes is the initial buffer size for a body of unknown length. Most advertisements fit in it.
const firstBytes = 4 << 10

// readBody reads a response body, up to the given limit in bytes, and cancels the request if the body stalls. Only time
// spent reading counts toward the timeouts. Time spent waiting for memory or for the rate limit does not.
func (e *endpoint) readBody(
	ctx context.Context, cancel context.CancelCauseFunc, resp *http.Response, limit int64, held *reservation, within timeouts,
	watch *stragglerWatch,
) ([]byte, error) {
	if resp.ContentLength > limit {
		return nil, fmt.Errorf("%w: %d bytes, more than %d", ErrTooLarge, resp.ContentLength, limit)
	}
	final, first := limit, int64(firstBytes-1) // the maximum body length, and the size of the initial buffer
	if resp.ContentLength >= 0 {
		final, first = resp.ContentLength, min(resp.ContentLength, freeBytes-1)
	}
	buf := newBuffer(int(min(final, first)) + 1) // one extra byte is needed to detect EOF
	var took, all time.Duration                  // read time in the current stall window, and in total
	came := 0                                    // bytes read in the current stall window
	stalled := time.AfterFunc(within.stall, func() { cancel(ErrStalled) })
	defer stalled.Stop()
	for {
		if len(buf) == cap(buf) {
			stalled.Stop()
			grown, err := growBuffer(ctx, buf, final+1, held)
			if err != nil {
				return nil, err
			}
			buf = grown
		}
		room := buf[len(buf):cap(buf)]
		if resp.ContentLength < 0 { // a read within an HTTP chunk returns only when it has filled the buffer
			room = room[:min(len(room), stallBytes-came)]
		}
		stalled.Reset(within.stall - took)
		start := time.Now()
		watch.start()
		n, err := resp.Body.Read(room[:min(len(room), readStep)])
		watch.pause()
		stalled.Stop()
		took += time.Since(start)
		all += time.Since(start)
		came += n
		e.peer.bytes.Add(int64(n))
		buf = buf[:len(buf)+n]
		if int64(len(buf)) > final {
			return nil, fmt.Errorf("%w: more than %d bytes", ErrTooLarge, final)
		}
		switch {
		case err == io.EOF:
		case context.Cause(ctx) == ErrStalled:
			return nil, fmt.Errorf("%w: %d bytes in the last %v, %d in total; at least %d are expected in %v",
				ErrStalled, came, within.stall, len(buf), stallBytes, within.stall)
		case err != nil:
			return nil, err
		case all >= within.body:
			return nil, fmt.Errorf("%w: incomplete after %v, with %d bytes received", ErrStalled, within.body, len(buf))
		case came >= stallBytes:
			came, took = 0, 0
		}
		// Apply the rate limit to the final read too, or small bodies would never be limited.
		if !wait.For(ctx, e.peer.limiter.ReserveN(time.Now(), n).Delay()) {
			return nil, ctx.Err()
		}
		if err == io.EOF {
			held.finish(chargedBytes(cap(buf)))
			return buf, nil
		}
	}
}

// growBuffer copies a full buffer into a larger one. The new size is twice the old size or maxBytes, whichever is
// smaller, rounded up to a size that the buffer pools support. growBuffer blocks until the memory for the new buffer
// can be reserved.
func growBuffer(ctx context.Context, buf []byte, maxBytes int64, held *reservation) ([]byte, error) {
	size := bufferSize(min(int64(2*cap(buf)), maxBytes))
	if err := held.grow(ctx, chargedBytes(int(size))); err != nil {
		return nil, fmt.Errorf("wait for memory: %w", err)
	}
	defer recycle(buf)
	return append(newBuffer(int(size)), buf...), nil
}

// chargedBytes returns how many bytes are charged to the budget for a buffer of the given size.
func chargedBytes(size int) int64 { return max(int64(size)-freeBytes, 0) }

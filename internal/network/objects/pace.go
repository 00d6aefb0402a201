package objects

import (
	"context"
	"errors"
	"io"
	"time"

	"golang.org/x/time/rate"
)

// ErrStalled means that a read was aborted because the server was too slow.
var ErrStalled = errors.New("the server is too slow")

// minBytesPerSecond is the transfer rate below which a server or client is considered stalled.
const minBytesPerSecond = 64 << 10

// TimeFor returns the time allowed for transferring n bytes at the minimum rate of 64 KiB/s.
func TimeFor(n int64) time.Duration {
	return time.Duration(float64(n) / minBytesPerSecond * float64(time.Second))
}

// Paced calls openBody to get a response body, and enforces a minimum transfer rate on that body. openBody must return
// within answerWithin. If limitBytes is positive, the body is truncated to that length.
//
// A read fails with ErrStalled once the transfer has fallen behind the minimum rate by more than stall. A fast start
// earns no credit for a later stall. Time between reads is not counted.
func Paced(
	ctx context.Context, limitBytes int64, answerWithin, stall time.Duration, openBody func(context.Context) (io.ReadCloser, error),
) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	waiting := time.AfterFunc(answerWithin, func() { cancel(ErrStalled) })
	body, err := openBody(ctx)
	waiting.Stop()
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		cancel(nil)
		return nil, err
	}
	p := &pacedBody{r: body, ctx: ctx, cancel: cancel, stall: stall}
	return limitReadCloser(p, p, limitBytes), nil
}

// limitReadCloser returns a ReadCloser that reads from r and closes c. If limitBytes is positive, it reads at most that
// many bytes.
func limitReadCloser(c io.Closer, r io.Reader, limitBytes int64) io.ReadCloser {
	if limitBytes > 0 {
		r = io.LimitReader(r, limitBytes)
	}
	return struct {
		io.Reader
		io.Closer
	}{r, c}
}

type pacedBody struct {
	r      io.ReadCloser
	ctx    context.Context // the request's context, which p.cancel cancels
	cancel context.CancelCauseFunc
	stall  time.Duration
	behind time.Duration // how far the transfer is behind the minimum rate
}

func (p *pacedBody) Read(b []byte) (int, error) {
	start := time.Now()
	t := time.AfterFunc(p.stall-p.behind, func() { p.cancel(ErrStalled) })
	n, err := p.r.Read(b)
	t.Stop()
	p.behind = max(0, p.behind+time.Since(start)-TimeFor(int64(n)))
	if err != nil && err != io.EOF && p.ctx.Err() != nil {
		err = context.Cause(p.ctx)
	}
	return n, err
}

func (p *pacedBody) Close() error {
	p.cancel(nil)
	return p.r.Close()
}

// pacedSource is a reader that fails once its context is done. If it has a rate limiter, reads wait for that limiter.
type pacedSource struct {
	ctx  context.Context
	r    io.Reader
	pace *rate.Limiter
}

func (p pacedSource) Read(b []byte) (int, error) {
	if err := p.ctx.Err(); err != nil {
		return 0, err
	}
	if p.pace == nil {
		return p.r.Read(b)
	}
	n, err := p.r.Read(b[:min(len(b), p.pace.Burst())])
	if n > 0 {
		if err := p.pace.WaitN(p.ctx, n); err != nil {
			return 0, err
		}
	}
	return n, err
}

// newPace returns a limiter for the given rate, or nil if the rate is unlimited.
func newPace(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond <= 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(max(bytesPerSecond/10, 4<<10), 1<<20)))
}

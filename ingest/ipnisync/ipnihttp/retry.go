package ipnihttp

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/redact"
)

// maxRetries is the maximum number of times that a fetch repeats its pass over the addresses. These retries handle
// failures that last about a second. The caller's own backoff handles longer ones.
const maxRetries = 2

// maxRetryAfter is the longest Retry-After delay that a fetch waits for. If the publisher requests a longer one, the
// fetch returns the StatusError, which includes the delay.
const maxRetryAfter = 30 * time.Second

// firstPause is the backoff before the first retry. The second backoff is four times as long.
const firstPause = 200 * time.Millisecond

// get fetches a resource and retries transient failures up to maxRetries times. It gives up early if the backoff would
// extend past the deadline of ctx.
//
// Once a request for the head has used up its retries without a response, the outage is known to be a long one. Requests
// for the head are then not retried until the publisher responds again. Many publishers are down permanently, and
// retries would triple the cost of polling them.
func (p *Publisher) get(ctx context.Context, r request) (*response, error) {
	for try := 0; ; try++ {
		a, err := p.tryEndpoints(ctx, r)
		err = redact.LocalAddrs(err)
		responded := err == nil || gotResponse(err)
		if responded {
			p.peer.down.Store(false)
		}
		if err == nil || p.current().probing || ctx.Err() != nil || !isTransient(err) {
			return a, err
		}
		if try == maxRetries || r.forHead && p.peer.down.Load() {
			if r.forHead && !responded {
				p.peer.down.Store(true)
			}
			return a, err
		}
		pause := p.client.pause << (2 * try)
		if status := (*StatusError)(nil); errors.As(err, &status) && status.RetryAfter > 0 {
			if status.RetryAfter > maxRetryAfter {
				return nil, err
			}
			pause = max(pause, status.RetryAfter)
		}
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= pause {
			return nil, err
		}
		if !wait.For(ctx, pause) {
			return nil, err
		}
		p.peer.retries.Add(1)
	}
}

// isTransient reports whether err is transient and worth a quick retry, such as a refused or reset connection or a
// response saying that the server is busy. Timeouts are not retried, because they have already taken a long time.
func isTransient(err error) bool {
	if statusOf(err) != 0 {
		return hasStatus(err, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout)
	}
	for _, final := range []error{
		ErrTimeout, ErrStalled, ErrTooLarge, ErrBadHead, ErrPrivateAddress, errImplausible, errRedirects, errNoStreamHTTP,
		context.Canceled, context.DeadlineExceeded,
	} {
		if errors.Is(err, final) {
			return false
		}
	}
	return !isTimeout(err) && !isNoSuchHost(err) && !isTLS(err)
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

func isNoSuchHost(err error) bool {
	var dns *net.DNSError
	return errors.As(err, &dns) && dns.IsNotFound
}

// isTLS reports whether err is a TLS failure, such as an invalid certificate or a server that does not speak TLS.
func isTLS(err error) bool {
	return errors.Is(err, http.ErrSchemeMismatch) || errors.As(err, new(*tls.CertificateVerificationError)) ||
		errors.As(err, new(tls.RecordHeaderError)) || errors.As(err, new(tls.AlertError))
}

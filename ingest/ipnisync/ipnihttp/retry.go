package ipnihttp

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/signpost-index/signpost/internal/wait"
)

// maxRetries bounds how often one fetch goes round the addresses again. It is
// for what passes in a second; the caller's own back-off is for the rest.
const maxRetries = 2

// maxRetryAfter is the longest wait that a publisher may ask for; an answer that
// asks for more is returned, and says how much.
const maxRetryAfter = 30 * time.Second

// firstPause is the one before the first retry; the next one is four times as long.
const firstPause = 200 * time.Millisecond

// get goes round the addresses until one answers, or they fail in a way that waiting a
// moment does not mend, or maxRetries times. It begins no pause that ctx would not outlast.
func (p *Publisher) get(ctx context.Context, r request) (*answer, error) {
	for try := 0; ; try++ {
		a, err := p.round(ctx, r)
		if err == nil || p.current().probing || try == maxRetries || ctx.Err() != nil || !passesSoon(err) {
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

// passesSoon reports whether err is worth another try in a moment: a connection
// that was refused or broke, or a server that says it is busy. What has taken
// its time already, as time-outs have, is not.
func passesSoon(err error) bool {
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

// isTLS reports whether the two sides disagree about TLS.
func isTLS(err error) bool {
	return errors.Is(err, http.ErrSchemeMismatch) || errors.As(err, new(*tls.CertificateVerificationError)) ||
		errors.As(err, new(tls.RecordHeaderError)) || errors.As(err, new(tls.AlertError))
}

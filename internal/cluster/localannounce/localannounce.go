// Package localannounce passes announces from an assigner to the indexer in the same process.
//
// A request to the machine's own pool port would cost an eighth of the CPU time of a small advertisement. A [Link] replaces it with a
// function call that has the same results: the announce is durable when the call succeeds, a refusal is a [message.StatusError], and the
// sender's deadline applies even if the indexer's disk hangs.
package localannounce

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
)

// Receiver handles an announce, like the argument of [message.NewHandler].
type Receiver = func(ctx context.Context, an message.Announce) error

// Sender sends an announce to a URL, like [message.Sender.Send].
type Sender = func(ctx context.Context, url string, an message.Announce) error

// Link connects the assigner and the indexer of one process. Either may be replaced while the other runs. It is safe for concurrent use.
type Link struct {
	url func() string

	mu      sync.Mutex
	receive Receiver       // nil while no indexer is running
	running sync.WaitGroup // the calls of receive
}

// New returns a Link. The function url returns the current announce URL of the process's indexer.
func New(url func() string) *Link { return &Link{url: url} }

// Serve passes announces to receive until ctx ends, and then waits for the running calls. Only one Serve may run at a time.
func (l *Link) Serve(ctx context.Context, receive Receiver) {
	l.setReceiver(receive)
	<-ctx.Done()
	l.setReceiver(nil)
	l.running.Wait()
}

func (l *Link) setReceiver(receive Receiver) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.receive = receive
}

// Before returns a Sender that uses the Link while the indexer is running, and next for everything else. It returns next if l is nil.
func (l *Link) Before(next Sender) Sender {
	if l == nil {
		return next
	}
	return func(ctx context.Context, url string, an message.Announce) error {
		result := l.start(ctx, url, an)
		if result == nil {
			return next(ctx, url, an)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-result:
			if err == nil {
				return nil
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return &message.StatusError{URL: url, Code: statusOf(err), Body: err.Error()}
		}
	}
}

// start calls the receiver in a new goroutine. It returns nil if the announce must be sent over the network instead.
func (l *Link) start(ctx context.Context, url string, an message.Announce) <-chan error {
	if url != l.url() || !isNormalized(an) {
		return nil
	}
	an.Direct = true
	an.Publisher.Addrs = slices.Clone(an.Publisher.Addrs)
	l.mu.Lock()
	defer l.mu.Unlock()
	receive := l.receive
	if receive == nil {
		return nil
	}
	result := make(chan error, 1)
	l.running.Go(func() { result <- receive(ctx, an) })
	return result
}

// isNormalized reports whether an announce has the form of a decoded message. One that was derived from another index's list of
// providers may not.
func isNormalized(an message.Announce) bool {
	return an.Head.Defined() && !slices.ContainsFunc(an.Publisher.Addrs, func(addr multiaddr.Multiaddr) bool {
		transport, id := peer.SplitAddr(addr)
		return id != "" || len(transport) == 0
	})
}

// statusOf returns the HTTP status with which the indexer would report an error.
func statusOf(err error) int {
	switch {
	case errors.Is(err, message.ErrNotAllowed):
		return http.StatusForbidden
	case errors.Is(err, message.ErrUnavailable):
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

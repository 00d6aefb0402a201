// Package verdicts lets a test observe a daemon's conclusions that some indexers have the content of others. The simulator compares them
// with the stores. As in net/http/httptrace, the observer is a value of a context, here of the one that runs the daemon.
package verdicts

import (
	"context"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Observer observes one process. It must be safe for concurrent use.
type Observer interface {
	// FrontendStarted is called before a frontend first polls its indexers. The argument is valid until ctx ends.
	FrontendStarted(ctx context.Context, f Frontend)
	// IndexerStarted is called before an indexer first reads a chain or follows a log.
	IndexerStarted(ItemsOf)
	// Deleting is called just before an indexer drops segments of a publisher, or releases it.
	Deleting(publisher peer.ID)
}

// ItemsOf returns the names of an advertisement's live items in an indexer's log. It is safe for concurrent use.
type ItemsOf func(publisher peer.ID, ad cid.Cid) []segment.Name

// Frontend gives access to the current verdicts of a frontend. It is safe for concurrent use.
type Frontend interface {
	// Backends returns the sorted names of the pool's members. The name of an indexer is its find URL, unless it is lost.
	Backends() []string
	// CompleteWithout reports whether a miss would be "not found" if the given backends did not respond. They must be sorted.
	CompleteWithout(backends []string) bool
}

type contextKey struct{}

// WithObserver returns a context in which daemons report to o.
func WithObserver(ctx context.Context, o Observer) context.Context {
	return context.WithValue(ctx, contextKey{}, o)
}

// ObserverOf returns the context's observer, or nil.
func ObserverOf(ctx context.Context) Observer {
	o, _ := ctx.Value(contextKey{}).(Observer)
	return o
}

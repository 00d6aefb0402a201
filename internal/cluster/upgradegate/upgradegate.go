// Package upgradegate keeps an indexer from converting its store while other members of its pool still run the previous release. The
// conversion cannot be undone, and the two releases refuse each other, so a rolling upgrade could otherwise be neither used nor abandoned.
//
// It is for pools that are listed in a pool file, where only the assigner knows the current members:
//
//	GET  Path  a waiting indexer responds with 204 on its admin port
//	POST Path  the assigner has found that each member is waiting or running, and the indexer may convert its store
//
// Machines that have joined with a token decide among themselves; see package membership.
package upgradegate

import (
	"context"
	"net/http"
	"sync"

	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// Path is the route on the admin port of a waiting indexer.
const Path = "/signpost/v1/upgrade"

// Waiting tells an operator why a machine waits, and what to do. It names no machine, so it may be public.
const Waiting = "it has changed nothing on disk, and waits until all members of its pool run this release; " +
	"stop all machines, upgrade all, and start all, or go back to the previous release on this one"

// Gate is the side of a waiting indexer. It is safe for concurrent use.
type Gate struct {
	opened chan struct{}
	open   func()
}

// New returns a closed Gate.
func New() *Gate {
	opened := make(chan struct{})
	return &Gate{opened: opened, open: sync.OnceFunc(func() { close(opened) })}
}

// Opened returns a channel that is closed once the indexer may convert its store.
func (g *Gate) Opened() <-chan struct{} { return g.opened }

// Handler serves Path. The caller must authenticate the requests.
func (g *Gate) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+Path, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	mux.HandleFunc("POST "+Path, func(w http.ResponseWriter, _ *http.Request) {
		g.open()
		w.WriteHeader(http.StatusNoContent)
	})
	return protocol.Require(mux)
}

// Member is an indexer as its assigner sees it.
type Member interface {
	// CheckWaiting returns nil if the indexer has this protocol number, and has not opened its store.
	CheckWaiting(ctx context.Context) error
	// OpenGate tells a waiting indexer to convert its store.
	OpenGate(ctx context.Context) error
}

// Client implements Member for an admin API.
type Client struct{ Server *fetch.Server }

// CheckWaiting implements Member.
func (c Client) CheckWaiting(ctx context.Context) error { return c.call(ctx, http.MethodGet) }

// OpenGate implements Member.
func (c Client) OpenGate(ctx context.Context) error { return c.call(ctx, http.MethodPost) }

func (c Client) call(ctx context.Context, method string) error {
	_, err := c.Server.Do(ctx, fetch.Ask{Method: method, Path: Path, Limit: 1 << 10}, nil)
	return err
}

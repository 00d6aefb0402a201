// Package pending describes a lookup that was started on a multiplexed connection. It lets one goroutine query several
// indexers concurrently, which is much cheaper than a goroutine for each indexer. That goroutine takes these steps:
//
//  1. It starts a lookup at each indexer with find.Client.Start.
//  2. It calls [Send].
//  3. It calls [Await] for each lookup, and then Results. Only a lookup that is not ready needs a goroutine for Select.
package pending

import (
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/selection"
)

// Lookup is a started lookup. R is find.ProviderResult. It may be abandoned at any step, and is not safe for concurrent
// use.
type Lookup[R any] interface {
	// Leads reports whether this lookup was the first in its connection's write queue. The first lookup is responsible
	// for calling Flush, which also sends the lookups that were queued after it.
	Leads() bool
	// Flush writes the queued requests of the lookup's connection.
	Flush()
	// Wait waits for the answer, for at most 20 to 40 ms. It reports whether Select will return without blocking. It may be called
	// again to wait longer.
	Wait() bool
	// Ended reports whether further calls of Wait are pointless, because the request has succeeded or failed.
	Ended() bool
	// Results returns the whole answer, after Wait has returned true. It is cheaper than Select.
	Results() []R
	// Select is like selection.Selector.Select. It may be called once, with the multihash of the lookup.
	Select(ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(R) bool) (selection.Omitted, error)
	// Elapsed returns the time that the server took to answer, or has taken so far. It is valid after Wait.
	Elapsed() time.Duration
}

// Send writes the requests of the given lookups, ignoring nil elements. It first yields the CPU once, so that other
// goroutines can queue their requests for the same writes.
func Send[R any](lookups ...Lookup[R]) {
	leads := func(l Lookup[R]) bool { return l != nil && l.Leads() }
	if !slices.ContainsFunc(lookups, leads) {
		return
	}
	runtime.Gosched()
	for _, l := range lookups {
		if leads(l) {
			l.Flush()
		}
	}
}

// Await calls Wait until the lookup has ended or is older than the given age, and returns the last result.
func Await[R any](l Lookup[R], age time.Duration) bool {
	for !l.Wait() {
		if l.Ended() || l.Elapsed() >= age {
			return false
		}
	}
	return true
}

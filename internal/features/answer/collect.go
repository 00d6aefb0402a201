package answer

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/fair"
)

const (
	// MaxBytes limits the estimated size of a response. It allows 2 KiB for each of selection.MaxLimit records. Without
	// a limit, a publisher could force every indexer to build a response of several gigabytes, by listing one multihash
	// under thousands of context IDs with thousands of extended providers.
	MaxBytes = 32 << 20
	// maxCollectedBytes limits the estimated size of the results that a lookup keeps in memory. Beyond it, the lookup
	// discards the results that cannot be part of the response.
	maxCollectedBytes = MaxBytes + MaxBytes/4
	// maxReadBytes limits the estimated size of all results that a lookup reads from its Finder.
	maxReadBytes = 8 * MaxBytes

	// smallResults is the maximum number of results in a small answer. An answer with more results is large, and so is
	// an answer from which the Finder omitted records. This package caches large answers, and package fanout caches
	// small ones.
	smallResults = 32
	// heavyResults is the number of results that a lookup may read freely. To read more, it must acquire a semaphore
	// slot (see throttle).
	heavyResults = 1024
	// slotLease is the longest time for which a lookup holds a semaphore slot, so that a slow indexer does not delay
	// other lookups.
	slotLease = time.Second
)

// SizeOf estimates the size of a record as JSON. The estimate is at least its size in memory.
func SizeOf(it selection.Item) int {
	size := 128 + 4*(len(it.ContextID)+len(it.Metadata))/3
	if it.Provider != nil {
		for _, addr := range it.Provider.Addrs {
			size += 16
			for i := range addr {
				size += 3 * (2 + len(addr[i].RawValue()))
			}
		}
	}
	return size
}

// throttle limits the CPU time of large answers, so that they do not slow down ordinary lookups. It limits both the
// number of concurrent large lookups and the rate at which large bodies are written.
type throttle struct {
	slots   *fair.Queue   // semaphore for lookups with more than heavyResults results
	writers *fair.Queue   // admits the responses that may wait for bytes, so that clients take turns
	bytes   *rate.Limiter // limits the rate at which large bodies are written
}

func newThrottle() *throttle {
	cpus := runtime.GOMAXPROCS(0)
	return &throttle{
		slots:   fair.NewQueue(max(1, cpus/4), fair.Unbounded),
		writers: fair.NewQueue(pacedWriters*cpus, fair.Unbounded),
		bytes:   rate.NewLimiter(rate.Limit(cpus*pacedBytesPerCPU), pacedBurst),
	}
}

// Requests from clients and requests from frontends have separate limits. Otherwise a frontend's request could queue
// behind an indexer's direct clients until the frontend times out. The limits are global because they protect the CPUs
// of the whole process.
var clientThrottle, frontendThrottle = newThrottle(), newThrottle()

// throttleFor returns frontendThrottle if the query has a Seed, which only frontends send, and otherwise
// clientThrottle. Call it before the server sets a Seed of its own in q.
func throttleFor(q *selection.Query) *throttle {
	if q.Seed != 0 {
		return frontendThrottle
	}
	return clientThrottle
}

// acquire waits for a slot and returns the function that releases it. If ctx ends first, it returns nil.
func (l *throttle) acquire(ctx context.Context) (release func()) {
	if l.slots.Enter(ctx) != nil {
		return nil
	}
	free := sync.OnceFunc(l.slots.Leave)
	lease := time.AfterFunc(slotLease, free)
	return func() {
		lease.Stop()
		free()
	}
}

// Found is the outcome of a lookup.
type Found[R any] struct {
	// Results holds the results that the query selected, in response order. They must not be modified.
	Results []R
	// Others holds results that the protocol filter excluded, one for each further protocol of the providers in Results.
	Others  []R
	Omitted selection.Omitted
	// Source is the URL of the fallback index if all results come from there.
	Source string
	// Err is the Finder's error. Results are valid only if it is nil or a *find.PartialError.
	Err error
}

// collector gathers the results of one lookup.
type collector[R any, P selection.Record[R]] struct {
	server    *Server[R, P]
	ctx       context.Context
	query     selection.Query
	keepOrder bool // see Server.KeepsOrder

	throttle *throttle
	flight   *flight[R]    // may be nil
	stream   *stream[R, P] // nil unless the response may be streamed

	mu      sync.Mutex // guards the next three fields, which the stream's timer callback also uses
	results []R
	read    int  // number of results that the Finder has yielded
	busy    bool // waiting for a semaphore slot or the CPU, not for the Finder

	resultBytes int // estimated size of c.results in bytes
	readBytes   int
	omitted     selection.Omitted // what the collector itself has omitted
	large       bool
	release     func() // releases the semaphore slot; nil if none was acquired
}

// run performs the lookup. The caller must call close when it has finished processing the results.
func (c *collector[R, P]) run(mh multihash.Multihash) Found[R] {
	for ask := c.query; ; {
		omitted, err := c.server.Source.Select(c.ctx, mh, ask, c.add)
		c.large = c.large || omitted != selection.Nothing

		c.mu.Lock()
		c.busy = true
		results := c.results
		c.results = nil
		c.mu.Unlock()

		chosen, cut := c.choose(results)
		if c.mustStop() {
			omitted = selection.Truncated
			ask.Limit = selection.MaxLimit
			if c.ctx.Err() != nil {
				err = context.Cause(c.ctx)
			}
		}
		// The Finder stopped at the limit, but the merged answer may be shorter because outdated records were dropped.
		// If so, repeat the lookup with a higher limit to fill the answer.
		if omitted == selection.Truncated && cut != selection.Truncated && err == nil &&
			ask.Max() < selection.MaxLimit && !c.isFull(chosen) {
			ask.Limit = ask.Max() * 8
			ask.MaxProviders *= 8
			c.resultBytes = 0
			continue
		}
		omitted = max(omitted, cut, c.omitted)
		evidence := selection.Evidence{HasResults: len(chosen) > 0, Truncated: omitted == selection.Truncated}
		if err == nil && evidence.Outcome() == selection.Inconclusive {
			err = c.server.Inconclusive
		}
		return Found[R]{Results: chosen, Omitted: omitted, Source: c.server.SourceOf(chosen), Err: err}
	}
}

// close releases the collector's semaphore slot, if it has one. It may be called more than once.
func (c *collector[R, P]) close() {
	if c.release != nil {
		c.release()
	}
}

// add receives one result from the Finder.
func (c *collector[R, P]) add(r R) bool {
	if c.read == smallResults {
		c.large = true
		c.flight.markLarge()
	}
	if c.read == heavyResults {
		c.mu.Lock()
		c.busy = true
		c.mu.Unlock()
		c.release = c.throttle.acquire(c.ctx)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.read++
	c.busy = false
	c.results = append(c.results, r)
	size := SizeOf(P(&c.results[len(c.results)-1]).Item())
	c.resultBytes += size
	c.readBytes += size
	if c.resultBytes > maxCollectedBytes {
		var cut selection.Omitted
		c.results, cut = c.choose(c.results)
		c.omitted = max(c.omitted, cut)
		c.resultBytes = sizeOfAll[R, P](c.results)
	}
	c.stream.watch()
	return !c.mustStop()
}

// mustStop reports whether the lookup must stop. That is the case if it has exceeded maxReadBytes, or was canceled
// while it waited for a semaphore slot.
func (c *collector[R, P]) mustStop() bool {
	return c.readBytes > maxReadBytes || c.read > heavyResults && c.release == nil
}

// choose merges the results, applies the query, and truncates the answer to MaxBytes. It overwrites the given slice.
func (c *collector[R, P]) choose(results []R) ([]R, selection.Omitted) {
	if c.server.Merge != nil && len(results) > 1 {
		results = c.server.Merge(results)
	}
	q := c.query
	q.Unranked = c.keepOrder && len(results) <= smallResults
	results, omitted := selection.Choose[R, P](results, q)
	if c.resultBytes <= MaxBytes {
		return results, omitted
	}
	size := 0
	for i := range results {
		size += SizeOf(P(&results[i]).Item())
		if size > MaxBytes {
			return results[:i], selection.Truncated
		}
	}
	return results, omitted
}

// isFull reports whether the given results reach the query's limit on records or on providers.
func (c *collector[R, P]) isFull(chosen []R) bool {
	if len(chosen) >= c.query.Max() {
		return true
	}
	providers := make(map[peer.ID]bool)
	for i := range chosen {
		providers[P(&chosen[i]).Item().Provider.ID] = true
	}
	return c.query.MaxProviders > 0 && len(providers) >= c.query.MaxProviders
}

func sizeOfAll[R any, P selection.Record[R]](results []R) (size int) {
	for i := range results {
		size += SizeOf(P(&results[i]).Item())
	}
	return size
}

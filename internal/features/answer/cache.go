package answer

import (
	"context"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/signpost-index/signpost/internal/content/selection"
)

const (
	// The cache of a Server is limited to cacheEntries entries, and to an estimated total size of cacheBytes.
	cacheEntries = 4096
	cacheBytes   = 128 << 20
	// A cache entry holds several encodings of the same results, each with the providers in a different order. It holds
	// as many encodings as fit in orderBytes, but at least 2 and at most maxOrders.
	maxOrders  = 16
	orderBytes = 1 << 20
	// maxSharedWait limits how long a request waits for an identical lookup that is already running, unless that lookup
	// is known to have a large answer. Only large answers are shared, so the wait may be wasted. The limit bounds the
	// extra delay when an indexer is slow.
	maxSharedWait = 300 * time.Millisecond
)

// key identifies the requests that have the same answer.
type key struct {
	mh, query string
	format    any
}

// entry is the cached outcome of a lookup with a large answer.
type entry[R any] struct {
	found  Found[R]
	state  selection.CacheState
	until  time.Time // requests that arrived up to this time may use the entry
	weight int
	orders int // maximum number of elements in e.answers

	mu      sync.Mutex
	uses    uint
	answers []*Answer // the same results, with equally ranked providers in different orders
}

// newEntry returns the cache entry for a lookup that began at lookupStart. The size argument is the estimated size of
// its results.
//
// An entry for a miss or a partial answer is valid only for requests that arrived before the lookup started, so that
// new content and recovered indexers are visible immediately.
func newEntry[R any](found Found[R], a *Answer, size int, state selection.CacheState, lookupStart time.Time) *entry[R] {
	e := &entry[R]{found: found, state: state, until: lookupStart, uses: 1, answers: []*Answer{a}}
	if found.Err == nil && a.Count > 0 {
		e.until = lookupStart.Add(state.For)
	}
	e.orders = min(max(orderBytes/(len(a.Body)+1), 2), maxOrders)
	e.weight = size + e.orders*cap(a.Body)
	return e
}

// nextAnswer returns one of the entry's encoded answers, in round-robin order. Each time the entry's use count doubles,
// it calls the given function to encode one more ordering. New orderings thus become rarer over time, which keeps the
// cost per use low.
func (e *entry[R]) nextAnswer(reorder func(Found[R]) *Answer) *Answer {
	e.mu.Lock()
	e.uses++
	a := e.answers[e.uses%uint(len(e.answers))]
	grow := bits.OnesCount(e.uses) == 1 && bits.Len(e.uses) <= e.orders
	e.mu.Unlock()
	if !grow {
		return a
	}
	a = reorder(e.found)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.answers = append(e.answers, a)
	return a
}

// validFor reports whether the entry is valid for a request, given the request's arrival time and the Finder's cache
// state. It returns false for a nil entry.
func (e *entry[R]) validFor(arrived time.Time, state selection.CacheState) bool {
	return e != nil && e.state == state && !arrived.After(e.until)
}

// cache holds large answers, and the lookups in progress. The zero value is empty.
type cache[R any] struct {
	mu      sync.Mutex
	flights map[key]*flight[R]
	// entries holds the cached answers. When an answer expires, its key stays in the cache with a nil value. This tells
	// the next lookup of that key to expect a large answer.
	entries *simplelru.LRU[key, *entry[R]]
	weight  int
}

// flight is a lookup in progress, for which identical requests may wait. Its methods accept a nil receiver.
type flight[R any] struct {
	cache    *cache[R]
	key      key
	large    atomic.Bool
	finished bool          // the flight has ended; used only by the request that performs the lookup
	done     chan struct{} // created by the first request that waits; guarded by cache.mu
	entry    *entry[R]     // set before the done channel is closed; nil if the answer is not shared
}

// join returns a cache entry that answers the request. If an identical lookup is running, join may wait for its result.
// If join returns no entry, the caller must perform the lookup itself, and then call the finish method of the returned
// flight. That flight may be nil.
func (c *cache[R]) join(ctx context.Context, k key, state selection.CacheState) (*entry[R], *flight[R]) {
	arrived := time.Now()
	for {
		c.mu.Lock()
		if c.flights == nil {
			c.flights = make(map[key]*flight[R])
			c.entries, _ = simplelru.NewLRU(cacheEntries, func(_ key, e *entry[R]) { c.unweigh(e) }) // fails only for a size below 1
		}
		e, wasLarge := c.entries.Get(k)
		if e.validFor(arrived, state) {
			c.mu.Unlock()
			return e, nil
		}
		f := c.flights[k]
		if f == nil {
			f = &flight[R]{cache: c, key: k}
			f.large.Store(wasLarge)
			c.flights[k] = f
			c.mu.Unlock()
			return nil, f
		}
		if f.done == nil {
			f.done = make(chan struct{})
		}
		c.mu.Unlock()

		if !f.wait(ctx) || !f.large.Load() {
			return nil, nil
		}
		if f.entry.validFor(arrived, state) {
			return f.entry, nil
		}
		// The lookup that this request waited for produced no usable entry. Stop waiting if the lookup failed and
		// maxSharedWait has passed, or if the Finder's cache state differs from the entry's. Otherwise the waiting
		// requests could retry one at a time, which could take arbitrarily long.
		if f.entry == nil && time.Since(arrived) > maxSharedWait || f.entry != nil && f.entry.until.After(arrived) {
			return nil, nil
		}
	}
}

// wait waits for the lookup to finish, and reports whether it did. It gives up when ctx ends. Unless the answer is
// known to be large, it also gives up after maxSharedWait.
func (f *flight[R]) wait(ctx context.Context) bool {
	patience := time.NewTimer(maxSharedWait)
	defer patience.Stop()
	for {
		select {
		case <-f.done:
			return true
		case <-ctx.Done():
			return false
		case <-patience.C:
			if !f.large.Load() {
				return false
			}
		}
	}
}

func (f *flight[R]) markLarge() {
	if f != nil {
		f.large.Store(true)
	}
}

// finish marks the lookup as finished, and shares the entry e with the waiting requests. e may be nil. Only the first
// call has an effect.
func (f *flight[R]) finish(e *entry[R]) {
	if f == nil || f.finished {
		return
	}
	f.finished = true
	c := f.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.flights, f.key)
	if e != nil {
		f.large.Store(true)
		c.add(f.key, e)
	} else if f.large.Load() {
		c.entries.Remove(f.key)
	}
	f.entry = e
	if f.done != nil {
		close(f.done)
	}
}

// add caches the entry e until it expires. The caller must hold c.mu.
func (c *cache[R]) add(k key, e *entry[R]) {
	c.entries.Remove(k)
	left := time.Until(e.until)
	if left <= 0 {
		c.entries.Add(k, nil)
		return
	}
	c.entries.Add(k, e)
	c.weight += e.weight
	for c.weight > cacheBytes {
		c.entries.RemoveOldest()
	}
	time.AfterFunc(left, func() { c.expire(k) })
}

// expire frees the memory of the entry for k if it has expired.
func (c *cache[R]) expire(k key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, _ := c.entries.Peek(k); e != nil && !time.Now().Before(e.until) {
		c.unweigh(e)
		c.entries.Add(k, nil)
	}
}

func (c *cache[R]) unweigh(e *entry[R]) {
	if e != nil {
		c.weight -= e.weight
	}
}

package answer

import (
	"context"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/signpost-index/signpost/internal/selection"
)

const (
	// The cache of a Server holds at most cacheEntries entries, with a total weight of cacheBytes.
	cacheEntries = 4096
	cacheBytes   = 128 << 20
	// An entry has between 2 and maxOrders encoded answers: as many as fit in orderBytes.
	maxOrders  = 16
	orderBytes = 1 << 20
	// followFor is how long a request waits for another one's lookup while that is not known to be large. A small answer
	// is not shared, so this bounds the extra delay when an indexer is slow.
	followFor = 300 * time.Millisecond
)

// key identifies the requests that have the same answer.
type key struct {
	mh, query string
	format    any
}

// entry is the outcome of a lookup with a large answer.
type entry[R any] struct {
	found  Found[R]
	state  selection.CacheState
	until  time.Time // requests that arrived up to this time may use the entry
	weight int
	orders int // maximum length of answers

	mu      sync.Mutex
	uses    uint
	answers []*Answer // the same results, with equal providers in different orders
}

// newEntry returns the entry for a lookup that began at started. size is the estimated size of its results.
//
// An entry for a miss or a partial answer is valid only for requests that arrived before the lookup began, so that new
// content and recovered indexers show immediately.
func newEntry[R any](found Found[R], a *Answer, size int, state selection.CacheState, started time.Time) *entry[R] {
	e := &entry[R]{found: found, state: state, until: started, uses: 1, answers: []*Answer{a}}
	if found.Err == nil && a.Count > 0 {
		e.until = started.Add(state.For)
	}
	e.orders = min(max(orderBytes/(len(a.Body)+1), 2), maxOrders)
	e.weight = size + e.orders*cap(a.Body)
	return e
}

// next returns the entry's answers in turn. Each time the number of uses doubles, it calls reorder to add one, which
// keeps the cost per use low.
func (e *entry[R]) next(reorder func(Found[R]) *Answer) *Answer {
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

// serves reports whether a request that arrived at the given time, in the given state, may use e. e may be nil.
func (e *entry[R]) serves(arrived time.Time, state selection.CacheState) bool {
	return e != nil && e.state == state && !arrived.After(e.until)
}

// cache holds large answers, and the lookups in progress. The zero value is empty.
type cache[R any] struct {
	mu      sync.Mutex
	flights map[key]*flight[R]
	// entries has a nil value for a key whose answer was large but has expired.
	entries *simplelru.LRU[key, *entry[R]]
	weight  int
}

// flight is a lookup in progress. Its methods accept a nil receiver.
type flight[R any] struct {
	cache  *cache[R]
	key    key
	large  atomic.Bool
	landed bool          // used only by the request that performs the lookup
	done   chan struct{} // created by the first request that waits; guarded by cache.mu
	entry  *entry[R]     // set before done is closed; nil if the answer is not shared
}

// join returns an entry that answers the request, waiting for another request's lookup if necessary. If there is none,
// the caller must perform the lookup itself, and then land the returned flight, which may be nil.
func (c *cache[R]) join(ctx context.Context, k key, state selection.CacheState) (*entry[R], *flight[R]) {
	arrived := time.Now()
	for {
		c.mu.Lock()
		if c.flights == nil {
			c.flights = make(map[key]*flight[R])
			c.entries, _ = simplelru.NewLRU(cacheEntries, func(_ key, e *entry[R]) { c.unweigh(e) }) // fails only for a size below 1
		}
		e, wasLarge := c.entries.Get(k)
		if e.serves(arrived, state) {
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
		if f.entry.serves(arrived, state) {
			return f.entry, nil
		}
		// The lookup failed or began too early. After a failure, waiting for each of the other requests in turn could take
		// arbitrarily long.
		if f.entry == nil && time.Since(arrived) > followFor || f.entry != nil && f.entry.until.After(arrived) {
			return nil, nil
		}
	}
}

// wait reports whether f has landed. It gives up when ctx ends, or after followFor unless the answer is large.
func (f *flight[R]) wait(ctx context.Context) bool {
	patience := time.NewTimer(followFor)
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

// land ends the flight and shares e, which may be nil. Only the first call has an effect.
func (f *flight[R]) land(e *entry[R]) {
	if f == nil || f.landed {
		return
	}
	f.landed = true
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

// add stores e until it expires. The caller must hold mu.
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

package fallback

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// The limits of the cache. cacheBytes applies to the estimated size of keys and results.
const (
	cacheEntries = 32 << 10
	cacheBytes   = 32 << 20
)

// key is a multihash or a peer ID, in binary form.
type key struct {
	id     string
	isPeer bool
}

// reply is what the other index has returned for a key. Its results must not be modified.
type reply struct {
	results []find.ProviderResult
	bytes   int // the estimated size of results in memory
	omitted selection.Omitted
	denied  *find.DeniedError
	err     error // if it is not nil, the other index may have more results
}

// lifetime returns how long the reply may be cached.
func (r *reply) lifetime() time.Duration {
	_, inconclusive := errors.AsType[*find.PartialError](r.err)
	switch {
	case r.err == nil && len(r.results) > 0:
		return api.DefaultHitLifetime
	case r.err == nil, inconclusive, len(r.results) > 0:
		return api.DefaultMissLifetime
	}
	return 0
}

// sizeOf estimates the size of a result in memory.
func sizeOf(r *find.ProviderResult) int {
	const resultBytes, componentBytes = 256, 64
	size := resultBytes + len(r.Provider.ID) + len(r.ContextID) + len(r.Metadata)
	for _, addr := range r.Provider.Addrs {
		for i := range addr {
			size += componentBytes + len(addr[i].RawValue())
		}
	}
	return size
}

// call is a request to the other index, which all lookups of its key share.
type call struct {
	done    chan struct{} // closed when the reply is final
	started time.Time
	expires time.Time // guarded by cache.mu

	mu    sync.Mutex
	reply reply
}

// abandon returns the results so far, with the reason why a lookup waits no longer.
func (c *call) abandon(cause error) reply {
	if c.isDone() {
		return c.load()
	}
	r := c.load()
	r.err = cause
	return r
}

func (c *call) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

func (c *call) load() reply {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reply
}

func (c *call) store(r reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reply = r
}

// cache holds the calls that are running or have recently finished.
type cache struct {
	mu       sync.Mutex
	running  map[key]*call
	finished *simplelru.LRU[key, *call]
	bytes    int // of the finished calls
}

func newCache() *cache {
	c := &cache{running: make(map[key]*call)}
	evicted := func(k key, old *call) { c.bytes -= len(k.id) + old.load().bytes }
	c.finished, _ = simplelru.NewLRU(cacheEntries, evicted) // fails only for a size below 1
	return c
}

// join returns the call for a key. If isNew is true, the caller must send the request and then call finish. It returns nil if a
// new call is needed, and mayStart returns false.
func (c *cache) join(k key, mayStart func() bool) (shared *call, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if shared, ok := c.finished.Get(k); ok && time.Now().Before(shared.expires) {
		return shared, false
	}
	if shared, ok := c.running[k]; ok {
		return shared, false
	}
	if !mayStart() {
		return nil, false
	}
	c.finished.Remove(k)
	c.running[k] = &call{done: make(chan struct{}), started: time.Now()}
	return c.running[k], true
}

// finish ends the running call for a key.
func (c *cache) finish(k key, final reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	shared := c.running[k]
	delete(c.running, k)
	shared.store(final)
	close(shared.done)
	lifetime := final.lifetime()
	if lifetime == 0 {
		return
	}
	shared.expires = time.Now().Add(lifetime)
	c.finished.Add(k, shared)
	c.bytes += len(k.id) + final.bytes
	for c.bytes > cacheBytes {
		c.finished.RemoveOldest()
	}
}

// Package memo caches values that are expensive to compute. [Memo] is an LRU cache, and [Last] caches a single result
// for a limited time.
package memo

import (
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// Memo is an LRU cache that creates missing values on demand. It is safe for concurrent use.
type Memo[K comparable, V any] struct {
	create func(K) V

	mu sync.Mutex // makes lookup and creation atomic
	*lru.Cache[K, V]
}

// New returns an empty Memo that holds up to size values and calls create for missing ones.
func New[K comparable, V any](size int, create func(K) V) *Memo[K, V] {
	cache, err := lru.New[K, V](size)
	if err != nil {
		panic(err) // only if size is below 1
	}
	return &Memo[K, V]{create: create, Cache: cache}
}

// Of returns the value for key, creating it if necessary.
func (m *Memo[K, V]) Of(key K) V {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, ok := m.Get(key)
	if !ok {
		v = m.create(key)
		m.Add(key, v)
	}
	return v
}

// Last caches the most recent result of a computation. The result is kept for at least Age. If the computation was
// slow, the result is kept for longer: for the computation's duration multiplied by Rest. This limits the share of time
// spent recomputing. Despite its type, Rest is a unitless factor. Last is safe for concurrent use. Callers wait while
// another caller computes the result.
type Last[K comparable, T any] struct {
	Age, Rest time.Duration

	mu   wait.Mutex // held while computing, which may involve requests
	key  K
	last T
	made time.Time // when the last computation started; zero if there was none
	took time.Duration
}

// Get returns the cached result if it has the same key and has not expired. Otherwise it calls the given function and
// caches the new result.
func (l *Last[K, T]) Get(key K, answer func(now time.Time) T) T {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.made.IsZero() || l.key != key || now.Sub(l.made) >= max(l.Age, l.Rest*l.took) {
		l.key, l.last, l.made = key, answer(now), now
		l.took = time.Since(now)
	}
	return l.last
}

// Kept returns the cached result, even if it has expired, and the time when it was computed.
func (l *Last[K, T]) Kept() (T, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last, l.made
}

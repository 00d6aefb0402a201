// Package memo remembers what takes long to make: a value for each key that was used lately, or
// the last answer.
package memo

import (
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// Memo has a bounded number of values; those used least recently go first. It is safe for
// concurrent use.
type Memo[K comparable, V any] struct {
	create func(K) V

	mu sync.Mutex // makes look-up and creation one step
	*lru.Cache[K, V]
}

// New returns an empty Memo for so many values, which create makes.
func New[K comparable, V any](size int, create func(K) V) *Memo[K, V] {
	cache, err := lru.New[K, V](size)
	if err != nil {
		panic(err) // only for a size below 1
	}
	return &Memo[K, V]{create: create, Cache: cache}
}

// Of returns the value of a key, which it creates if there is none.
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

// Last keeps the last answer for Age, and for Rest times as long as it took to make. Other callers
// wait for the one that makes it. It is safe for concurrent use.
type Last[K comparable, T any] struct {
	Age, Rest time.Duration

	mu   sync.Mutex
	key  K
	last T
	made time.Time // the zero time: never
	took time.Duration
}

// Get returns the last answer if it was about the same, and is good still.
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

// Kept is the last answer, and when it was made.
func (l *Last[K, T]) Kept() (T, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last, l.made
}

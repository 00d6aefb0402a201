package selection

import (
	"context"
	"time"
)

// CacheState says for how long the answers of a Source may be reused.
type CacheState struct {
	// For is the maximum age of a reused answer.
	For time.Duration
	// Pool and Denylist are comparable values that identify the current state of the pool and the denylist. When either
	// value changes, all earlier answers are invalid.
	Pool, Denylist any
}

// Cacheable is implemented by Sources whose answers may be reused.
type Cacheable interface {
	CacheState() CacheState
}

// CacheStateOf returns the CacheState of f. It is zero unless f is a Cacheable Source.
func CacheStateOf[R any](f Finder[R]) CacheState {
	if c, ok := f.(Cacheable); ok && IsSource(f) {
		return c.CacheState()
	}
	return CacheState{}
}

// IsSource reports whether f implements Source itself, so that the function From would pass it a Query.
func IsSource[R any](f Finder[R]) bool {
	s, ok := f.(Source[R])
	return ok && s.Selects(f)
}

type batchKey struct{}

// WithBatchQuery returns a context that carries the Query to apply to every key of a batch lookup. The context is
// needed because the method of find.Batcher has no Query parameter.
func WithBatchQuery(ctx context.Context, q Query) context.Context {
	return context.WithValue(ctx, batchKey{}, q)
}

// BatchQuery returns the Query set by WithBatchQuery, or the zero Query.
func BatchQuery(ctx context.Context) Query {
	q, _ := ctx.Value(batchKey{}).(Query)
	return q
}

// Patient is implemented by a context whose timeout can be extended. The normal timeout is short, because most answers
// are small. A large answer needs more time.
type Patient interface {
	// ExpectLarge reports that the server is responsive and is preparing a large answer, which takes longer.
	ExpectLarge()
}

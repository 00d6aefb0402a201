// Package wait has the ways in which background work waits: for a time, for a signal, after failures.
package wait

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// For waits for d, and reports whether ctx still goes on.
func For(ctx context.Context, d time.Duration) bool { return Or(ctx, d, nil) }

// Or is For, but a signal on early ends the wait too.
func Or(ctx context.Context, d time.Duration, early <-chan struct{}) bool {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-early:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// Wake signals a buffered channel, unless it is full: then the receiver has a signal already.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Ticks runs a loop at once, and then every d until ctx ends. If a round takes longer, the next follows
// at once.
func Ticks(ctx context.Context, d time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		for began := time.Now(); yield(struct{}{}) && For(ctx, d-time.Since(began)); {
			began = time.Now()
		}
	}
}

// Backoff is how long to wait after so many failures in a row: base, doubled with each, up
// to limit, and up to a quarter more so that waits spread.
func Backoff(failures int, base, limit time.Duration) time.Duration {
	d := limit
	if shift := max(failures-1, 0); shift < 32 && base<<shift>>shift == base {
		d = min(base<<shift, limit)
	}
	return d + rand.N(d/4+1)
}

// Package wait provides cancelable sleeps, wakeups, periodic loops and backoff for background work. It also chooses the
// log level of repeated failures, and converts stored times to the monotonic clock.
package wait

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// For sleeps for d or until ctx is done. It returns false if ctx is done.
func For(ctx context.Context, d time.Duration) bool { return Or(ctx, d, nil) }

// Or is like [For], but also returns as soon as it receives a value from the given channel.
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

// Aligned returns the time until the next multiple of a period. Loops that pause for that time wake up together. In an idle process, waking
// a thread costs more than the work of most loops. Loops that poll another machine must not use it, because all requests would coincide.
func Aligned(period time.Duration) time.Duration {
	now := time.Now()
	return now.Truncate(period).Add(period).Sub(now)
}

// Later calls f in a new goroutine after the duration d. The caller must call join once. If f has not started yet, join
// cancels it and returns false. Otherwise join waits for f to return.
//
// Unlike a goroutine that sleeps first, Later costs only a timer if f is canceled.
func Later(d time.Duration, f func()) (join func() (ran bool)) {
	done := make(chan struct{})
	timer := time.AfterFunc(d, func() {
		defer close(done)
		f()
	})
	return func() bool {
		if timer.Stop() {
			return false
		}
		<-done
		return true
	}
}

// Wake sends a signal on a buffered channel without blocking. If the channel is full, a signal is already pending.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Ticks returns an iterator that yields immediately and then every d until ctx is done. If an iteration takes longer
// than d, the next one starts immediately.
func Ticks(ctx context.Context, d time.Duration) iter.Seq[struct{}] {
	return func(yield func(struct{}) bool) {
		for began := time.Now(); yield(struct{}{}) && For(ctx, d-time.Since(began)); {
			began = time.Now()
		}
	}
}

// Backoff returns the delay after the given number of consecutive failures. The delay starts at base and doubles with
// each further failure, up to limit. Up to 25% of random jitter is then added.
func Backoff(failures int, base, limit time.Duration) time.Duration {
	d := limit
	if shift := max(failures-1, 0); shift < 32 && base<<shift>>shift == base {
		d = min(base<<shift, limit)
	}
	return d + rand.N(d/4+1)
}

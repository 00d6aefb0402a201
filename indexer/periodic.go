package indexer

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// Bounds of the pause between two calls of a periodic function.
const (
	minPause = time.Second
	maxPause = time.Minute
)

// runPeriodically calls f repeatedly until ctx ends. Between calls, it pauses for twenty times the duration of the last
// call, which bounds the share of CPU that f uses. That pause is capped at maxPause, so that one stall does not suspend
// f for hours. After a quick call, the next one is at the next multiple of minInterval.
func runPeriodically(ctx context.Context, minInterval time.Duration, f func()) error {
	for {
		start := time.Now()
		f()
		if !wait.For(ctx, max(wait.Aligned(minInterval), min(20*time.Since(start), maxPause))) {
			return nil
		}
	}
}

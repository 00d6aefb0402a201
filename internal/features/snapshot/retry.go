package snapshot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/objects"
	"github.com/signpost-index/signpost/internal/network/s3client"
	"github.com/signpost-index/signpost/store"
)

const (
	// transferPatience is the longest outage of a bucket that a snapshot or restore outlasts. listPatience is the same
	// for List, which has no progress to lose.
	transferPatience = 30 * time.Minute
	listPatience     = 5 * time.Second

	retryMin = 200 * time.Millisecond
	retryMax = 10 * time.Second

	// damagedTries is the number of attempts to read data that is corrupt, which may have happened in transit.
	damagedTries = 3
)

// progressError is the error of an attempt that has made progress, which ends an outage.
type progressError struct{ error }

func (e progressError) Unwrap() error { return e.error }

// retry runs an operation on a bucket, and retries transient errors until they have lasted for p.patience. Operations
// on a directory are not retried, because disk errors are rarely transient.
func (p *place) retry(ctx context.Context, do func() error) error {
	var failures, damaged int
	var outage time.Duration
	for {
		start := time.Now()
		err := do()
		if errors.Is(err, ErrDamaged) {
			damaged++
		}
		if err == nil || p.dir != "" || ctx.Err() != nil || damaged == damagedTries || !p.mayBeTransient(err) {
			return err
		}
		if _, ok := errors.AsType[progressError](err); ok {
			failures, outage = 0, 0
		}
		// An attempt that took longer than the client's timeouts was transferring data for the rest of the time.
		outage += min(time.Since(start), objects.MaxTries*responseTimeout)
		if outage >= p.patience {
			return fmt.Errorf("still failing after %s: %w", outage.Round(time.Second), err)
		}
		p.warnings.Do(func() { p.log.Warn("a request to the bucket failed; retrying", "limit", p.patience, "err", err) })
		failures++
		pause := wait.Backoff(failures, retryMin, retryMax)
		if !wait.For(ctx, pause) {
			return fmt.Errorf("%w; the last attempt failed: %w", ctx.Err(), err)
		}
		outage += pause
	}
}

func (p *place) mayBeTransient(err error) bool {
	if p.Files == nil && s3client.Status(err) == 0 && !errors.Is(err, s3client.ErrCredentials) {
		return false // the server has never responded, so the URL is probably wrong
	}
	return !errors.Is(err, objects.ErrNotFound) && !errors.Is(err, store.ErrNewerFormat) && s3client.IsTransient(err)
}

package main

import (
	"context"
	"fmt"
	"time"
)

// patience limits every wait for a system under test.
const patience = 30 * time.Minute

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// poll calls check until it returns true or an error. The pauses grow with the time waited, so a duration that is measured
// by polling is too long by at most 10 ms or 3 %.
func poll(ctx context.Context, limit time.Duration, what string, check func() (bool, error)) error {
	for start := time.Now(); time.Since(start) < limit; {
		done, err := check()
		if done || err != nil {
			return err
		}
		if err := sleep(ctx, max(10*time.Millisecond, time.Since(start)/33)); err != nil {
			return err
		}
	}
	return fmt.Errorf("waited %v for %s", limit, what)
}

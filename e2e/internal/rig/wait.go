package rig

import (
	"context"
	"fmt"
	"time"
)

// Patience limits every wait for a system under test.
const Patience = 30 * time.Minute

// Sleep waits for the duration, or until ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Poll calls the function check until it returns true or an error. The pause between calls is 10 ms or 3 % of the time
// waited so far, whichever is longer. That is also the most by which polling can overstate a measured duration.
func Poll(ctx context.Context, limit time.Duration, what string, check func() (bool, error)) error {
	for start := time.Now(); time.Since(start) < limit; {
		done, err := check()
		if done || err != nil {
			return err
		}
		if err := Sleep(ctx, max(10*time.Millisecond, time.Since(start)/33)); err != nil {
			return err
		}
	}
	return fmt.Errorf("waited %v for %s", limit, what)
}

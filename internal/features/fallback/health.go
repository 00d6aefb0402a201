package fallback

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/health"
)

const (
	// The other index is failing if more than one of the last recentLookups lookups failed, the newest within failureMemory.
	recentLookups = 100
	failureMemory = 15 * time.Second
)

// failures tracks the lookups that needed the other index and failed.
type failures struct {
	mu       sync.Mutex
	lookups  uint64
	last     uint64 // the value of lookups after the newest failure, or 0
	previous uint64 // the same for the failure before that
	at       time.Time
	cause    error
}

// record adds the outcome of a lookup.
func (f *failures) record(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lookups++
	if err != nil {
		f.previous, f.last = f.last, f.lookups
		f.at, f.cause = time.Now(), err
	}
}

// current returns the newest error if the other index is failing, and otherwise nil.
func (f *failures) current(now time.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	age := now.Sub(f.at)
	repeated := f.previous > 0 && f.lookups-f.previous < recentLookups
	if repeated && age < failureMemory {
		return f.cause
	}
	return nil
}

// Check returns the check for health.FallbackFailing.
func (f *Fallback) Check() health.Check {
	return health.Check{Code: health.FallbackFailing, Look: f.Failure}
}

// Failure returns the URL of the other index and the reason why it is failing, or "".
func (f *Fallback) Failure(now time.Time) string {
	u := f.upstream.Load()
	if u == nil {
		return ""
	}
	if err := cmp.Or(u.loops.failure(now), u.prober.failure(), u.failures.current(now)); err != nil {
		return fmt.Sprintf("%s: %v", u.name, err)
	}
	return ""
}

package meter

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/internal/features/metering"
)

// TestFullIndexerSeldomCounts simulates health checks that ask for the largest providers every second, while a count takes two.
func TestFullIndexerSeldomCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var postings, counts atomic.Uint64
		m := &Meter{postings: postings.Load, count: func() (*metering.Member, error) {
			counts.Add(1)
			time.Sleep(2 * time.Second)
			return &metering.Member{}, nil
		}}
		for _, step := range []struct {
			name     string
			postings uint64
			lasts    time.Duration
			want     uint64
		}{
			{"no change after the first count", 1_000_000, 2 * time.Hour, 1},
			{"small change", 999_999, time.Minute, 2},
			{"another small change", 999_998, 10 * time.Minute, 2},
			{"large provider removed", 500_000, time.Minute, 3},
		} {
			postings.Store(step.postings)
			start := time.Now()
			for range step.lasts / time.Second {
				m.Largest()
				time.Sleep(time.Second)
			}
			if got := counts.Load(); got != step.want || time.Since(start) != step.lasts {
				t.Errorf("%s: got %d counts after %v, want %d after %v", step.name, got, time.Since(start), step.want, step.lasts)
			}
		}
	})
}

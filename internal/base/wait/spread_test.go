package wait

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSpreaderDelaysOnlyLargeBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const credit = spreadBurst * spreadInterval
		var s Spreader
		for jobs, want := range map[int]time.Duration{spreadBurst: 0, 500: 500*spreadInterval - credit, 100_000: spreadPeriod - credit} {
			var last time.Duration
			for range jobs {
				last = s.Delay(jobs)
			}
			if last != want {
				t.Errorf("the last of %d jobs waits %v, want %v", jobs, last, want)
			}
			time.Sleep(time.Minute)
		}
	})
}

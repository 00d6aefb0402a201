package pool

import (
	"testing"
	"time"
)

// TestRestartsFarApartAreNotACrashLoop checks that occasional restarts do not count as a crash loop.
func TestRestartsFarApartAreNotACrashLoop(t *testing.T) {
	var c crashes
	now := time.Now()
	for n := range 20 {
		now = now.Add(CrashWindow/(CrashLimit-1) + time.Second)
		if c.Restarted(now) || c.Looping(now) {
			t.Errorf("restart %d is one too many", n)
		}
	}
}

package pool

import (
	"testing"
	"time"
)

func TestTimeLeftIgnoresTheWaitForRoom(t *testing.T) {
	var g gauge
	start := time.Now()
	for _, step := range []struct {
		at          time.Duration
		left        uint64
		isCopying   bool
		done        uint64
		secondsLeft float64
	}{
		{0, 1000, false, 0, 0},
		{time.Hour, 1000, true, 0, 0},
		{time.Hour + 10*time.Second, 750, true, 250, 30},
		{time.Hour + 20*time.Second, 500, false, 500, 0}, // the rest has no room
		{2 * time.Hour, 500, true, 500, 20},
	} {
		g.observe(step.left, step.isCopying, start.Add(step.at))
		if g.Bytes != 1000 || g.DoneBytes != step.done || g.SecondsLeft != step.secondsLeft {
			t.Errorf("after %v: got %#v, want %d of 1000 bytes and %v seconds left", step.at, g.Progress, step.done, step.secondsLeft)
		}
	}
}

package pool

import "time"

const (
	// A store's growth rate is known once the store has been observed for a day (minObserved). When there is enough
	// history, the rate is averaged over at least a week (growthSpan).
	minObserved = 24 * time.Hour
	growthSpan  = 7 * 24 * time.Hour
)

// growth holds two samples of a store's size, both from the last two weeks. They are used to estimate its growth rate.
type growth struct{ older, newer stored }

type stored struct {
	at    time.Time
	bytes int64
}

func (g *growth) add(now time.Time, bytes int64) {
	s := stored{now, bytes}
	switch {
	case g.newer.at.IsZero():
		g.older, g.newer = s, s
	case now.Sub(g.newer.at) >= growthSpan:
		g.older, g.newer = g.newer, s
	}
}

// rate returns the growth in bytes per second. The second result is false until the store has been observed for
// minObserved.
func (g growth) rate(now time.Time, bytes int64) (rate float64, known bool) {
	watched := now.Sub(g.older.at)
	if g.older.at.IsZero() || watched < minObserved {
		return 0, false
	}
	return float64(bytes-g.older.bytes) / watched.Seconds(), true
}

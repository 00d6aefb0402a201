package engine

import "time"

// Condition is what may be wrong with a store, as far as it knows without
// reading.
type Condition struct {
	// Failed is why the store takes no writes, and wraps ErrFailed. Nil: the store takes them.
	Failed error
	// NoSpace is why the store takes no content, and wraps ErrNoSpace. Nil: there is room.
	NoSpace error
	// LostShare is that of Stats.
	LostShare float64
	// DurableLag is the age of the oldest commit that is not durable.
	DurableLag time.Duration
}

// Condition returns the present failures. Of a closed store it is zero.
func (c *Store) Condition() (now Condition) {
	now.NoSpace = c.s.Space.err()
	err := c.s.Enter()
	if err != nil {
		c.s.life.RLock()
		now.Failed = c.s.down
		c.s.life.RUnlock()
		return now
	}
	defer c.s.Exit()
	now.Failed = c.s.Disk.Err()
	now.DurableLag = c.s.Syncer.lag()
	now.LostShare = c.s.Index.LostShare()
	return now
}

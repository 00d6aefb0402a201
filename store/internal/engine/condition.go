package engine

import "time"

// Condition describes the problems that the store currently knows about. Obtaining it does not read from disk.
type Condition struct {
	// Failed is nil if the store accepts writes. Otherwise it gives the cause, and wraps ErrFailed.
	Failed error
	// NoSpace is nil if there is enough free disk space for content. Otherwise it wraps ErrNoSpace.
	NoSpace error
	// LostShare is the fraction of multihashes whose postings may have been lost, as in Stats.
	LostShare float64
	// Corrupt is nil unless a read or a compaction has found a damaged file of the rows database since the store was opened,
	// or damage has kept the store from reopening after a failure.
	Corrupt error
	// DurableLag is the age of the oldest commit that is not durable.
	DurableLag time.Duration
}

// Condition implements store.Store.Condition.
func (c *Store) Condition() (now Condition) {
	now.NoSpace = c.s.Space.err()
	if corrupt := c.s.corrupt.Load(); corrupt != nil {
		now.Corrupt = *corrupt
	}
	err := c.s.Enter()
	if err != nil {
		c.s.lifecycle.RLock()
		now.Failed = c.s.down
		c.s.lifecycle.RUnlock()
		return now
	}
	defer c.s.Exit()
	now.Failed = c.s.Disk.Err()
	now.DurableLag = c.s.Syncer.lag()
	now.LostShare = c.s.Index.LostShare()
	return now
}

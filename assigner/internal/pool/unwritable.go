package pool

import "time"

// An indexer whose disk is read-only or stalled still responds to polls, but applies no advertisement. Its publishers
// therefore move after the grace period, as if it were down.

const unwritableText = "it cannot write to its disk"

// relapseWithin is how long an indexer must stay writable before a new failure restarts the grace period. An indexer retries
// by reopening its store, which can succeed although the next write fails.
const relapseWithin = time.Minute

// writeOutage records the latest period in which an indexer was unwritable.
type writeOutage struct{ since, lastSeen time.Time }

// observe records the result of a poll.
func (o *writeOutage) observe(unwritable bool, now time.Time) {
	if !unwritable {
		return
	}
	if now.Sub(o.lastSeen) > relapseWithin {
		o.since = now
	}
	o.lastSeen = now
}

// unwritable reports whether n could not apply changes at its last successful poll.
func (n *Member) unwritable() bool { return n.facts != nil && !n.lostDisk && n.facts.Node.Unwritable }

package recent

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// This file keeps the newest records in memory, and decides which of them are written. Its functions are called only by Run.

const (
	maxMemoryBytes = 32 << 20
	// A segment is continued until it has segmentBytes. segmentOverhead is added to its size, which also limits their number.
	segmentBytes    = 64 << 10
	segmentOverhead = 512

	// stalledAfter is how long a member that is expected to catch up may report no progress before its blocks are written.
	stalledAfter = 10 * time.Second
	// reviewEvery is the interval at which the demand for new records is checked.
	reviewEvery = time.Second
	// holdFor is how long records stay in memory after their publisher's last one.
	holdFor = 10 * time.Minute
)

// tail holds the records of one publisher that are only in memory. They are newer than those in its files.
type tail struct {
	segments []segment // oldest first; protected by Cache.mu

	bytes int64
	// head is the last record of kindHead. It is repeated in each new segment, so that a long sync does not evict its own head.
	head []byte

	need         Need
	checked      time.Time // when need was last updated
	unchecked    bool      // records have been added since then
	added        time.Time // when the last record was added
	waitingSince time.Time // when the other replica fell behind or last made progress, whichever is later
	evictedUpTo  time.Time // when the newest evicted record was added
}

// segment is a sequence of records in the format of a file. It is only appended to, so a copy can be read without a lock.
type segment struct {
	data  []byte
	added time.Time // of its last record
	index *index
}

func (s segment) memoryBytes() int64 { return int64(cap(s.data)) + segmentOverhead }

// shouldWrite reports whether a repair is likely to need the records, and to come too late to find them in memory.
func (t *tail) shouldWrite(now time.Time) bool {
	if !t.evictedUpTo.Before(t.waitingSince) {
		return false // a part of the difference is gone, so the repair needs a merge anyway
	}
	return t.need == Needed || t.need == Expected && now.Sub(t.waitingSince) >= stalledAfter
}

// mayBeNeeded reports whether another replica may be missing some of the records.
func (t *tail) mayBeNeeded() bool { return len(t.segments) > 0 && (t.unchecked || t.need != Unneeded) }

// isUndecided reports whether the demand for the records is likely to change soon.
func (t *tail) isUndecided() bool {
	return t.mayBeNeeded() && (t.unchecked || t.checked.Sub(t.waitingSince) < stalledAfter)
}

// priority returns the order of eviction, lowest first. A publisher whose records are evicted within seconds has a backlog, even if that
// consists of a few large advertisements.
func (t *tail) priority(now time.Time) Need {
	if now.Sub(t.evictedUpTo) < stalledAfter {
		return min(t.need, Backlog)
	}
	return t.need
}

// hold copies some records of a queue to their publisher's tail, and returns the tail.
func (c *Cache) hold(publisher peer.ID, data []byte, spans []span, now time.Time) *tail {
	t := c.tails[publisher]
	if t == nil {
		t = new(tail)
	}
	if t.need == Unneeded && !t.unchecked {
		t.waitingSince = now
	}
	t.added, t.unchecked = now, true

	size, prefix := 0, t.head
	for _, s := range spans {
		size += s.to - s.from
		if s.kind == kindHead {
			t.head, prefix = slices.Clone(data[s.from:s.to]), nil
		}
	}
	var last segment
	older := t.segments
	if n := len(older) - 1; n >= 0 && len(older[n].data)+size <= segmentBytes {
		older, last = older[:n], older[n]
		c.addMemory(t, -last.memoryBytes())
	} else {
		last = segment{data: append(make([]byte, 0, len(prefix)+size), prefix...), index: new(index)}
	}
	for _, s := range spans {
		last.data = append(last.data, data[s.from:s.to]...)
	}
	last.added = now
	c.addMemory(t, last.memoryBytes())

	c.mu.Lock()
	defer c.mu.Unlock()
	t.segments = append(older, last)
	c.tails[publisher] = t
	return t
}

func (c *Cache) addMemory(t *tail, bytes int64) {
	t.bytes += bytes
	c.memoryBytes += bytes
}

// review updates the demand for a tail, and writes the tail if necessary.
func (c *Cache) review(publisher peer.ID, t *tail, now time.Time) {
	if now.Sub(t.checked) >= flushDelay { // a backlog is flushed much more often, and each check reads the store
		demand := c.pool.Demand(publisher)
		t.need, t.checked, t.unchecked = demand.Need, now, false
		if demand.Progressed.After(t.waitingSince) {
			t.waitingSince = demand.Progressed
		}
	}
	if t.shouldWrite(now) {
		c.writeTail(publisher, t)
	}
}

// reviewUndecided reviews the tails that are undecided, and reports whether any still are.
func (c *Cache) reviewUndecided(now time.Time) (more bool) {
	for publisher, t := range c.tails {
		if t.isUndecided() {
			c.review(publisher, t, now)
			more = more || t.isUndecided()
		}
	}
	return more
}

// writeTail moves a tail's records to disk, as far as the write budget allows.
func (c *Cache) writeTail(publisher peer.ID, t *tail) {
	for len(t.segments) > 0 && c.writeBudget.AllowN(time.Now(), len(t.segments[0].data)) {
		c.save(publisher, t.segments[0].data)
		c.releaseOldest(t)
	}
}

// trimMemory evicts records if the tails exceed their limit. It starts with the lowest priority, and within that with the oldest records
// of the largest publishers.
func (c *Cache) trimMemory(now time.Time) {
	limit := min(maxMemoryBytes, max(c.limit.Load(), 0))
	if c.memoryBytes <= limit {
		return
	}
	limit -= limit / 8 // so that the next flush need not sort again
	var byPriority [Needed + 1][]*tail
	for _, t := range c.tails {
		if t.bytes > 0 {
			priority := t.priority(now)
			byPriority[priority] = append(byPriority[priority], t)
		}
	}
	for _, tails := range byPriority {
		if len(tails) == 0 || c.memoryBytes <= limit {
			continue
		}
		slices.SortFunc(tails, func(a, b *tail) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), a.added.Compare(b.added)) })
		for share := tails[0].bytes; share > 0 && c.memoryBytes > limit; {
			share /= 2
			for _, t := range tails {
				for t.bytes > share && c.memoryBytes > limit {
					t.evictedUpTo = t.segments[0].added
					c.releaseOldest(t)
				}
			}
		}
	}
}

// tidyMemory reviews all tails, because a member may have failed since their last record. It retires those of idle publishers.
func (c *Cache) tidyMemory(now time.Time) {
	for publisher, t := range c.tails {
		if len(t.segments) > 0 {
			c.review(publisher, t, now)
		}
		for _, s := range t.segments {
			s.index.freeIfUnused()
		}
		if now.Sub(t.added) >= holdFor {
			c.retire(publisher, t)
		}
	}
}

// retire deletes a tail. It first writes the records if another replica is still behind.
func (c *Cache) retire(publisher peer.ID, t *tail) {
	if t.mayBeNeeded() {
		c.writeTail(publisher, t)
	}
	c.deleteTail(publisher)
}

func (c *Cache) releaseOldest(t *tail) {
	c.addMemory(t, -t.segments[0].memoryBytes())
	c.mu.Lock()
	defer c.mu.Unlock()
	t.segments = slices.Delete(t.segments, 0, 1)
}

func (c *Cache) deleteTail(publisher peer.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.tails[publisher]; t != nil {
		c.memoryBytes -= t.bytes
		delete(c.tails, publisher)
	}
}

package spool

import (
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

const (
	// Patience is how long pending items wait for a follower that makes no progress. It exceeds the wait of a sync for frontends.
	Patience = 5 * time.Second
	// forgetAfter is how long a stalled follower must be silent before the spool forgets it.
	forgetAfter = time.Minute
	// sweepInterval is the time between two searches for stalled followers.
	sweepInterval = Patience / 10
	// maxFollowers limits the followers of one log. Those of an idle log never stall, so each restart of another owner can add one.
	maxFollowers = 8
)

// FollowerID identifies the process of a follower.
type FollowerID uint64

// expected stands for the follower that SetFollowed has announced, until one arrives.
const expected FollowerID = 0

// Position is how far a follower has come in a publisher's log.
type Position struct {
	// Done has the number up to which the follower needs no items from the spool, for each segment. It is 0 if the segment is missing.
	Done segment.Lengths
	// Progress is any number that changes when the follower receives something.
	Progress uint64
}

type follower struct {
	Position
	seen, progressed time.Time
	isStalled        bool // nothing waits for it until it makes progress again
}

// SetFollowed says whether a publisher's items are to be kept although no follower has shown up yet.
func (s *Spool) SetFollowed(publisher peer.ID, isFollowed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.makeLog(publisher)
	if !isFollowed {
		delete(l.followers, expected)
	} else if !l.isExpected && len(l.followers) == 0 {
		l.followers[expected] = &follower{}
	}
	l.isExpected = isFollowed
	s.release(l)
}

// Note records the position of a follower that wants a publisher's items. The spool retains p.Done.
func (s *Spool) Note(publisher peer.ID, id FollowerID, p Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, now := s.makeLog(publisher), time.Now()
	f := l.followers[id]
	delete(l.followers, expected)
	if f == nil || f.Progress != p.Progress {
		f = &follower{progressed: now}
	}
	f.Position, f.seen = p, now
	l.followers[id] = f
	if len(l.followers) > maxFollowers {
		bySeen := func(a, b FollowerID) int { return l.followers[a].seen.Compare(l.followers[b].seen) }
		delete(l.followers, slices.MinFunc(slices.Collect(maps.Keys(l.followers)), bySeen))
	}
	s.release(l)
}

// Remove records that a follower does not want a publisher's items.
func (s *Spool) Remove(publisher peer.ID, id FollowerID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logs[publisher]; l != nil && id != expected {
		delete(l.followers, id)
		s.release(l)
	}
}

// needs reports whether a follower is waiting for the first pending item of a queue.
func (f *follower) needs(q *queue) bool {
	return !f.isStalled && q.released < len(q.items) && q.items[q.released].N > f.Done[q.segment]
}

func (l *log) hasActiveFollower() bool {
	for _, f := range l.followers {
		if !f.isStalled {
			return true
		}
	}
	return false
}

func (q *queue) isNeeded() bool {
	for _, f := range q.log.followers {
		if f.needs(q) {
			return true
		}
	}
	return false
}

// release releases the pending items of a log for which no follower is waiting.
func (s *Spool) release(l *log) {
	freed := 0
	for _, q := range l.queues {
		for q.released < len(q.items) && !q.isNeeded() {
			freed += q.items[q.released].bytes
			q.released++
			s.released = append(s.released, q)
		}
	}
	l.pendingBytes -= freed
	s.pendingBytes -= freed
	s.releasedBytes += freed
	if l.pendingBytes == 0 {
		delete(s.busy, l)
	}
	if freed > 0 {
		l.relieve()
	}
	s.evictAbove(s.capacity / releasedDivisor)
	s.deleteIfUnused(l)
}

// sweep gives up on the followers that have stalled, unless it has run recently.
func (s *Spool) sweep() {
	if time.Since(s.swept) < sweepInterval {
		return
	}
	s.swept = time.Now()
	for l := range s.busy {
		if time.Since(l.pendingSince) < Patience {
			continue
		}
		for _, f := range l.followers {
			for _, q := range l.queues {
				f.isStalled = f.isStalled || f.needs(q) && time.Since(f.progressed) >= Patience
			}
		}
		s.release(l)
	}
}

// forgetSilent deletes the followers that have stalled and fallen silent. An idle follower is silent too, but does not stall.
func (s *Spool) forgetSilent(l *log) {
	for id, f := range l.followers {
		if f.isStalled && time.Since(f.seen) >= forgetAfter {
			delete(l.followers, id)
		}
	}
	s.deleteIfUnused(l)
}

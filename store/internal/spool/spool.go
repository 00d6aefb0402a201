package spool

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// These limits are fractions of the capacity.
const (
	releasedDivisor = 4 // for the released items
	// A buffer above 1/smallDivisor leaves 1/headroomDivisor free, so that a huge advertisement does not displace small ones.
	smallDivisor    = 256
	headroomDivisor = 8
	// A publisher waits when its pending items exceed 1/windowDivisor, or 1/smallDivisor if the spool is half full.
	windowDivisor = 8
)

// itemOverhead is about the memory that an item needs besides its hashes, its context ID and its metadata.
const itemOverhead = 256

// Spool is safe for concurrent use. Its lock is the last in the order of the store's locks.
type Spool struct {
	syncSoon func()

	mu       sync.Mutex
	capacity int
	logs     map[peer.ID]*log // those that are followed, or have buffers or items
	busy     map[*log]bool    // those that have pending items
	released []*queue         // the queue of each released item, in the order of their release
	swept    time.Time        // see sweep

	bufferedBytes, pendingBytes, releasedBytes int
}

// log is the part of the spool that concerns one publisher.
type log struct {
	publisher  peer.ID
	isExpected bool // see SetFollowed
	followers  map[FollowerID]*follower
	queues     []*queue
	buffers    []*Buffer // those that are not empty, oldest first
	grewAt     time.Time // when one of them last grew

	bufferedBytes, pendingBytes int

	pendingSince time.Time     // when pendingBytes was last 0
	relieved     chan struct{} // closed when items are released or a buffer ends; nil if nobody waits for that
}

func (l *log) isFollowed() bool { return l.isExpected || len(l.followers) > 0 }

// relieve wakes the uploads that are waiting.
func (l *log) relieve() {
	if l.relieved != nil {
		close(l.relieved)
		l.relieved = nil
	}
}

// queue has the items of one segment in ascending order. It is never empty, but may have gaps.
type queue struct {
	log      *log
	segment  segment.ID
	items    []*Item
	released int // the number of leading items that are released
}

// Item is a complete item.
type Item struct {
	N           uint32     // its number in the segment
	Body        facts.Body // with the metadata that its Stored entry has given the context
	Multihashes uint64

	chunks [][]byte
	bytes  int
}

// AppendHashes appends count of the item's hashes to dst, starting with the one at offset.
func (item *Item) AppendHashes(dst []byte, offset, count uint64) []byte {
	const hashBytes = len(postings.Hash{})
	skip, left := int(offset)*hashBytes, int(count)*hashBytes
	dst = slices.Grow(dst, left)
	for _, chunk := range item.chunks {
		start := min(skip, len(chunk))
		end := min(start+left, len(chunk))
		dst = append(dst, chunk[start:end]...)
		skip -= start
		left -= end - start
	}
	return dst
}

// New returns a spool with a capacity in bytes. syncSoon must request a sync of the store, because followers get only durable items.
func New(capacity int, syncSoon func()) *Spool {
	return &Spool{syncSoon: syncSoon, capacity: capacity, logs: make(map[peer.ID]*log), busy: make(map[*log]bool)}
}

// SetCapacity changes the capacity. Pending items and buffers that exceed it stay.
func (s *Spool) SetCapacity(capacity int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.capacity = capacity
	s.evictAbove(capacity / releasedDivisor)
}

// Segments returns the segments of which the spool has items.
func (s *Spool) Segments(publisher peer.ID) (segments []segment.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logs[publisher]; l != nil {
		for _, q := range l.queues {
			segments = append(segments, q.segment)
		}
	}
	return segments
}

// Item returns an item, or nil if the spool does not have it.
func (s *Spool) Item(publisher peer.ID, name segment.Name) *Item {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.logs[publisher].queue(name.Segment)
	if q == nil {
		return nil
	}
	i, found := slices.BinarySearchFunc(q.items, name.N, func(item *Item, n uint32) int { return cmp.Compare(item.N, n) })
	if !found {
		return nil
	}
	return q.items[i]
}

// queue returns the queue of a segment, or nil. l may be nil.
func (l *log) queue(id segment.ID) *queue {
	if l == nil {
		return nil
	}
	for _, q := range slices.Backward(l.queues) {
		if q.segment == id {
			return q
		}
	}
	return nil
}

func (s *Spool) makeLog(publisher peer.ID) *log {
	l := s.logs[publisher]
	if l == nil {
		l = &log{publisher: publisher, followers: make(map[FollowerID]*follower)}
		s.logs[publisher] = l
	}
	return l
}

func (s *Spool) deleteIfUnused(l *log) {
	if !l.isFollowed() && len(l.queues) == 0 && len(l.buffers) == 0 {
		delete(s.logs, l.publisher)
	}
}

// evictAbove deletes the oldest released items until the others take at most limit bytes.
func (s *Spool) evictAbove(limit int) {
	for s.releasedBytes > max(limit, 0) {
		q := s.released[0]
		s.releasedBytes -= q.items[0].bytes
		s.released[0], q.items[0] = nil, nil
		s.released, q.items = s.released[1:], q.items[1:]
		q.released--
		if len(q.items) == 0 {
			q.log.queues = slices.DeleteFunc(q.log.queues, func(other *queue) bool { return other == q })
			s.deleteIfUnused(q.log)
		}
	}
}

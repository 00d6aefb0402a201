package spool

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// Buffer collects the hashes of one upload. It is not safe for concurrent use. The methods of a nil Buffer do nothing.
type Buffer struct {
	spool     *Spool
	publisher peer.ID
	item      *Item // nil once the buffer has been dropped or committed
}

// NewBuffer returns an empty buffer, or nil if nobody follows the publisher. The caller must call Discard in any case.
func (s *Spool) NewBuffer(publisher peer.ID) *Buffer {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.logs[publisher]
	if l == nil {
		return nil
	}
	s.forgetSilent(l)
	if !l.isFollowed() {
		return nil
	}
	return &Buffer{spool: s, publisher: publisher, item: new(Item)}
}

// Add appends a copy of some hashes. It drops the whole buffer if they do not fit.
func (b *Buffer) Add(hashes []postings.Hash) {
	if b == nil || b.item == nil || len(hashes) == 0 {
		return
	}
	chunk := postings.HashBytes(hashes)
	b.spool.mu.Lock()
	fits := b.grow(len(chunk))
	b.spool.mu.Unlock()
	if fits {
		b.item.chunks = append(b.item.chunks, bytes.Clone(chunk))
		b.item.Multihashes += uint64(len(hashes))
	}
}

// grow reserves memory for the buffer, or else drops it. The caller must hold the spool's lock.
func (b *Buffer) grow(bytes int) (fits bool) {
	s := b.spool
	s.sweep()
	limit := s.capacity
	if b.item.bytes+bytes > s.capacity/smallDivisor {
		limit -= s.capacity / headroomDivisor
	}
	if s.bufferedBytes+s.pendingBytes+bytes > limit {
		b.drop()
		return false
	}
	l := s.makeLog(b.publisher)
	if b.item.bytes == 0 {
		l.buffers = append(l.buffers, b)
	}
	l.grewAt = time.Now()
	b.item.bytes += bytes
	l.bufferedBytes += bytes
	s.bufferedBytes += bytes
	s.evictAbove(s.capacity - s.bufferedBytes - s.pendingBytes)
	return true
}

func (b *Buffer) drop() {
	s, bytes := b.spool, b.item.bytes
	b.item = nil
	if bytes == 0 {
		return
	}
	l := s.logs[b.publisher]
	l.buffers = slices.DeleteFunc(l.buffers, func(other *Buffer) bool { return other == b })
	l.bufferedBytes -= bytes
	s.bufferedBytes -= bytes
	if bytes > s.capacity/smallDivisor {
		l.relieve()
	}
	s.deleteIfUnused(l)
}

// Discard frees the buffer, unless it has been committed.
func (b *Buffer) Discard() {
	if b == nil || b.item == nil {
		return
	}
	b.spool.mu.Lock()
	defer b.spool.mu.Unlock()
	b.drop()
}

// Commit makes the buffer an item, and retains the slices in body. The items of a segment must be committed in ascending order, each
// before it can be durable.
func (b *Buffer) Commit(name segment.Name, body *facts.Body) {
	if b == nil || b.item == nil {
		return
	}
	s := b.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	if !b.grow(itemOverhead + len(body.ContextID) + len(body.Metadata)) {
		return
	}
	item := b.item
	item.N, item.Body = name.N, *body
	b.drop()

	l := s.makeLog(b.publisher)
	q := l.queue(name.Segment)
	if q == nil {
		q = &queue{log: l, segment: name.Segment}
		l.queues = append(l.queues, q)
	}
	q.items = append(q.items, item)
	if l.pendingBytes == 0 {
		l.pendingSince, s.busy[l] = time.Now(), true
	}
	l.pendingBytes += item.bytes
	s.pendingBytes += item.bytes
	s.release(l)
}

// IsAhead reports whether Await would block.
func (b *Buffer) IsAhead() bool { return b.relief() != nil }

// Await blocks while the publisher has too many pending items, or while its other uploads need the room to finish. It returns an error
// only if ctx is done.
func (b *Buffer) Await(ctx context.Context) error {
	for relieved := b.relief(); relieved != nil; relieved = b.relief() {
		b.spool.syncSoon()
		select {
		case <-relieved:
		case <-time.After(sweepInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// relief returns nil if the upload need not wait, and otherwise a channel that is closed when its publisher has freed some room.
func (b *Buffer) relief() <-chan struct{} {
	if b == nil || b.item == nil {
		return nil
	}
	s := b.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep()
	l := s.logs[b.publisher]
	if l == nil || !b.mustWait(l) {
		return nil
	}
	if l.relieved == nil {
		l.relieved = make(chan struct{})
	}
	return l.relieved
}

// mustWait is the policy of Await. In a spool that is half full, only the oldest upload of a busy publisher continues. Otherwise many
// large ones could fill the spool before any is complete.
func (b *Buffer) mustWait(l *log) bool {
	s := b.spool
	if s.bufferedBytes+s.pendingBytes <= s.capacity/2 {
		return l.pendingBytes > s.capacity/windowDivisor
	}
	small := s.capacity / smallDivisor
	yields := l.bufferedBytes > small && l.buffers[0] != b && time.Since(l.grewAt) < Patience && l.hasActiveFollower()
	return yields || l.pendingBytes > small
}

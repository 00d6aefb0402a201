package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
)

// Append adds a frame whose payload is the concatenation of the given parts, and returns the frame's position. The
// frame precedes all frames appended later, but is not necessarily written or durable yet. Append does not retain the
// slices.
//
// It returns ErrInvalid if kind exceeds MaxKind or the payload exceeds MaxFrameBytes, and ErrFailed or ErrClosed if
// the log is unusable. If Append itself triggers a write that fails, the next call reports the error.
func (l *Log) Append(kind byte, parts ...[]byte) (Pos, error) {
	if kind > MaxKind {
		return 0, fmt.Errorf("%w: kind %d is reserved", ErrInvalid, kind)
	}
	payloadBytes, sum := 0, uint32(0)
	for _, p := range parts {
		if len(p) > MaxFrameBytes-payloadBytes {
			return 0, fmt.Errorf("%w: more than %d bytes", ErrInvalid, MaxFrameBytes)
		}
		payloadBytes += len(p)
		sum = crc32.Update(sum, castagnoli, p)
	}
	l.mu.Lock()
	if err := l.checkUsable(); err != nil {
		l.mu.Unlock()
		return 0, err
	}
	pos := l.next
	l.buf = l.seal.appendHeader(l.buf, sum, kind, pos, payloadBytes, l.salt)
	for _, p := range parts {
		l.buf = append(l.buf, p...)
	}
	l.next += Pos(frameHeader + payloadBytes)
	full := len(l.buf) >= l.cfg.writeBytes
	l.mu.Unlock()
	if full {
		_ = l.Flush() // the next call reports a failure
	}
	return pos, nil
}

// Flush writes the buffer to the file, so that the frames appended so far survive a process crash. It can return
// ErrFailed or ErrClosed.
func (l *Log) Flush() error {
	l.mu.Lock()
	err := l.checkUsable()
	if err == nil {
		err = l.write()
	}
	full := l.segmentFull()
	l.mu.Unlock()
	// If the segment is full, sync and close it now. If another goroutine holds l.syncing, leave that to the current or
	// next sync.
	if err != nil || !full || !l.syncing.TryLock() {
		return err
	}
	defer l.syncing.Unlock()
	return l.sync(maxPos)
}

// Sync makes all previously appended frames durable, and returns a position below which all frames are durable. Appends
// can continue during the fsync, and all Sync calls that arrive during one fsync share the next fsync. Sync can return
// ErrFailed or ErrClosed.
func (l *Log) Sync() (Pos, error) {
	l.mu.Lock()
	want, err := l.next, l.checkUsable()
	l.mu.Unlock()
	if err != nil {
		return l.Durable(), err
	}
	l.syncing.Lock()
	defer l.syncing.Unlock()
	err = l.sync(want)
	return l.Durable(), err
}

// sync makes at least the frames below the given position durable, and closes the current segment if it is full. The
// caller must hold l.syncing.
func (l *Log) sync(want Pos) error {
	if l.Durable() >= want {
		return nil
	}
	l.mu.Lock()
	l.appendMark()
	err := l.write()
	file, end := l.file, l.written
	l.mu.Unlock()
	if err != nil {
		return err
	}
	err = file.SyncData()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		return l.fail("sync", err)
	}
	l.durable.Store(uint64(end))
	if l.segmentFull() {
		return l.finishSegment()
	}
	return nil
}

// appendMark appends a mark, which is a frame that records the position below which the log is currently durable. The
// caller must hold l.syncing and l.mu.
func (l *Log) appendMark() {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], l.durable.Load())
	l.buf = l.seal.appendHeader(l.buf, crc32.Checksum(b[:], castagnoli), markKind, l.next, len(b), l.salt)
	l.buf = append(l.buf, b[:]...)
	l.next += markBytes
}

// write writes the buffer to the current segment, creating one if necessary. The caller must hold l.mu.
func (l *Log) write() error {
	if l.failed != nil || len(l.buf) == 0 {
		return l.failed
	}
	if l.file == nil {
		if err := l.create(); err != nil {
			return l.fail("create segment", err)
		}
	}
	if _, err := l.file.Write(l.buf); err != nil {
		return l.fail("write", err)
	}
	s := &l.segments[len(l.segments)-1]
	s.size, s.end, l.written = s.size+int64(len(l.buf)), l.next, l.next
	l.bytes.Add(int64(len(l.buf)))
	l.buf = l.buf[:0]
	if cap(l.buf) > maxReusedBufferBytes {
		l.buf = nil
	}
	return nil
}

// segmentFull reports whether the current segment has reached SegmentBytes. The caller must hold l.mu.
func (l *Log) segmentFull() bool {
	return l.file != nil && l.segments[len(l.segments)-1].size >= l.cfg.SegmentBytes
}

// finishSegment writes the buffer, then syncs and closes the current segment, so that the next write creates a new one.
// The caller must hold l.syncing and l.mu.
func (l *Log) finishSegment() error {
	if err := l.write(); err != nil {
		return err
	}
	err := l.file.Sync()
	if err == nil {
		l.durable.Store(uint64(l.written))
	}
	err = errors.Join(err, l.file.Close())
	l.file, l.salt = nil, rand.Uint32()
	if err != nil {
		return l.fail("complete segment", err)
	}
	return nil
}

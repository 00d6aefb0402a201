package wal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Config says where the log is.
type Config struct {
	// FS holds the directory; nil: the disk. It must report failed writes and
	// syncs: Sync can promise no more than it was told.
	FS vfs.FS
	// Dir holds the segments and is made by the first write if absent. Files
	// that are not segments are left alone.
	Dir string
	// SegmentBytes is the size from which the next sync ends a segment. 0: 64 MiB.
	SegmentBytes int64
	// Before leaves out what stands at and above it, as if it were a torn tail.
	// It is for a process that goes on after a failed sync: it is the last
	// position that a Sync that was not failed returned. What is above cannot be
	// trusted, even if it can be read: it may be in the system's memory only, and
	// no later sync need write it. 0: everything is taken.
	Before Pos
	// Logger gets torn tails and failures. It may be nil.
	Logger *slog.Logger

	writeBytes int // buffered bytes that are written out; 0: 64 KiB
}

// keptBytes is the largest buffer that is used again.
const keptBytes = 8 << 20

// newLog returns an empty log. It does not look at the directory.
func newLog(c Config) *Log {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	c.SegmentBytes = cmp.Or(max(c.SegmentBytes, 0), 64<<20)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.writeBytes = cmp.Or(c.writeBytes, 64<<10)
	return &Log{cfg: c, fs: c.FS, number: 1, written: 1, salt: rand.Uint32()}
}

// Log is an open log. All methods are safe for concurrent use. It has no
// goroutines of its own: the Append that fills the buffer writes it.
//
// There are two locks. syncing is held while files are synced, removed or
// copied, mu while the buffer is filled or written out; syncing is taken first.
type Log struct {
	cfg Config
	fs  vfs.FS

	syncing sync.Mutex

	mu       sync.Mutex // guards the next block
	segments []segment  // ascending, the last is the one written to if file is set
	file     vfs.File   // nil: the next write begins a segment
	number   uint32     // of the next segment
	buf      []byte     // frames at written ≤ position < next
	written  Pos        // everything below was handed to a file
	next     Pos
	salt     uint32 // of the segment that buf goes to
	failed   error  // wraps ErrFailed
	closed   bool
	seal     sealer

	durable atomic.Uint64 // durable ≤ written
	bytes   atomic.Int64  // of all segment files
}

// Next returns the position that the next frame will have, if no Append
// or Sync comes in between. It is above the position of every frame in the log.
func (l *Log) Next() Pos {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// Durable returns a position below which everything is durable, without
// syncing.
func (l *Log) Durable() Pos { return Pos(l.durable.Load()) }

// Size returns the bytes of all segment files, what is buffered not counted.
func (l *Log) Size() int64 { return l.bytes.Load() }

// Drop removes segments that hold only frames below before, from the oldest
// on, but never the last. A segment that could not be removed stays in the log
// for the next Drop. Errors: ErrFailed, ErrClosed, that of the file system.
func (l *Log) Drop(before Pos) error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	// The directory is synced after each removal, so that no crash can bring an
	// older segment back without those that follow it.
	for {
		l.mu.Lock()
		segments, err := l.segments, l.state()
		l.mu.Unlock()
		if err != nil || len(segments) < 2 || segments[1].first > before {
			return err
		}
		if err := l.fs.Remove(l.path(segments[0].number)); err != nil {
			return fmt.Errorf("drop log segment: %w", err)
		}
		synced := database.SyncDir(l.fs, l.cfg.Dir)
		l.mu.Lock()
		l.segments = l.segments[1:]
		if synced != nil {
			_ = l.fail("sync directory", synced) // state returns the error
		}
		l.mu.Unlock()
		l.bytes.Add(-segments[0].size)
	}
}

// Close makes everything appended durable and closes the log. If that fails
// the error says so and wraps ErrFailed. A second Close does nothing.
func (l *Log) Close() error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	l.mu.Lock()
	want, closed := l.next, l.closed
	l.closed = true
	l.mu.Unlock()
	if closed {
		return nil
	}
	err := l.sync(want)
	if err == nil && l.file != nil {
		err = l.sync(maxPos) // a mark that covers the last sync
	}
	if l.file != nil {
		err = errors.Join(err, l.file.Close())
		l.file = nil
	}
	if err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	return nil
}

// state returns ErrFailed or ErrClosed. The caller holds mu.
func (l *Log) state() error {
	switch {
	case l.failed != nil:
		return l.failed
	case l.closed:
		return ErrClosed
	}
	return nil
}

// fail stops the log for good and returns the error to be returned. The caller
// holds mu.
func (l *Log) fail(op string, cause error) error {
	if l.failed == nil {
		l.failed = fmt.Errorf("%w: %s in %s: %w", ErrFailed, op, l.cfg.Dir, cause)
		l.cfg.Logger.Error("log failed, nothing is written any more", "dir", l.cfg.Dir, "op", op, "err", cause)
	}
	return l.failed
}

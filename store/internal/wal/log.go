package wal

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store/internal/database"
)

// Config configures a Log.
type Config struct {
	// FS is the file system; nil means that of the operating system. The file system must report failed writes and
	// syncs, because the guarantees of Sync depend on those errors.
	FS vfs.FS
	// Dir is the directory of the segments. The first write creates the directory if necessary. Other files in the
	// directory are ignored.
	Dir string
	// SegmentBytes is the target size of a segment. Once a segment has reached this size, the next sync closes it. The
	// default is 64 MiB.
	SegmentBytes int64
	// Before is an optional position. If it is not 0, Open discards the frames at and above this position, as if they
	// were an incomplete write.
	//
	// A process that reopens the log after a failed sync sets this field to the last position returned by a successful
	// Sync. Later frames cannot be trusted even if they are readable: they may exist only in the page cache, and a
	// later fsync is not guaranteed to write them.
	Before Pos
	// Logger receives messages about failures, and about incomplete writes that are discarded. It may be nil.
	Logger *slog.Logger

	writeBytes int // buffer size that triggers a write; the default is 64 KiB
}

// maxReusedBufferBytes is the capacity above which the buffer is released instead of reused.
const maxReusedBufferBytes = 8 << 20

// newLog returns an empty log without accessing the directory.
func newLog(c Config) *Log {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	c.SegmentBytes = cmp.Or(max(c.SegmentBytes, 0), 64<<20)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.writeBytes = cmp.Or(c.writeBytes, 64<<10)
	return &Log{cfg: c, fs: c.FS, number: 1, written: 1, salt: rand.Uint32()}
}

// Log is an open log. It is safe for concurrent use. It starts no goroutines: the Append that fills the buffer also
// writes it.
//
// There are two locks. l.syncing is held while files are synced, removed or copied. l.mu is held while the buffer is
// filled or written. l.syncing must be acquired before l.mu.
type Log struct {
	cfg Config
	fs  vfs.FS

	syncing wait.Mutex

	mu       sync.Mutex // guards the fields in this block
	segments []segment  // oldest first; if l.file is not nil, the last segment is being written
	file     vfs.File   // nil if the next write creates a segment
	number   uint32     // number of the next segment
	buf      []byte     // buffered frames, which have the positions [l.written, l.next)
	written  Pos        // all frames below this position have been written to a file
	next     Pos
	salt     uint32 // checksum salt of the segment that the buffered frames will be written to
	failed   error  // wraps ErrFailed
	closed   bool
	seal     sealer

	durable atomic.Uint64 // all frames below this position are durable; never exceeds l.written
	bytes   atomic.Int64  // total size of the segment files
}

// Next returns the position that the next frame will get, unless an Append or Sync intervenes. It is greater than
// the position of every frame in the log.
func (l *Log) Next() Pos {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// Durable returns a position below which all frames are durable. It does not sync.
func (l *Log) Durable() Pos { return Pos(l.durable.Load()) }

// Size returns the total size of the segment files in bytes, excluding buffered frames.
func (l *Log) Size() int64 { return l.bytes.Load() }

// Rotate makes all appended frames durable and closes the current segment. The next write starts a new segment, after
// which Drop can remove all earlier frames. Rotate can return ErrFailed or ErrClosed.
func (l *Log) Rotate() error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	_, err := l.rotate()
	return err
}

// rotate implements Rotate, and returns the segments, all of which are complete. The caller must hold l.syncing.
func (l *Log) rotate() ([]segment, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return nil, err
	}
	l.appendMark()
	err := l.finishSegment()
	return l.segments, err
}

// Drop removes, oldest first, the segments whose frames are all below the given position. It never removes the last
// segment. A segment that cannot be removed stays in the log, and the next Drop retries the removal. Drop can return
// ErrFailed, ErrClosed or a file system error.
func (l *Log) Drop(before Pos) error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	// Sync the directory after each removal. Otherwise a crash could undo the removal of an older segment but not of a
	// newer one, which would leave a gap in the log.
	for {
		l.mu.Lock()
		segments, err := l.segments, l.checkUsable()
		l.mu.Unlock()
		if err != nil || len(segments) < 2 || segments[1].first > before {
			return err
		}
		if err := l.fs.Remove(l.path(segments[0].number)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("drop log segment: %w", err)
		}
		synced := database.SyncDir(l.fs, l.cfg.Dir)
		l.mu.Lock()
		l.segments = l.segments[1:]
		if synced != nil {
			_ = l.fail("sync directory", synced) // the next iteration returns the error
		}
		l.mu.Unlock()
		l.bytes.Add(-segments[0].size)
	}
}

// Close makes all appended frames durable and closes the log. If they cannot be made durable, the error wraps
// ErrFailed. Further calls do nothing.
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
		err = l.sync(maxPos) // writes a final mark frame, which records that the previous sync has completed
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

// checkUsable returns ErrFailed or ErrClosed if the log is unusable, and nil otherwise. The caller must hold l.mu.
func (l *Log) checkUsable() error {
	switch {
	case l.failed != nil:
		return l.failed
	case l.closed:
		return ErrClosed
	}
	return nil
}

// fail permanently stops the log and returns the first failure, wrapped in ErrFailed. The caller must hold l.mu.
func (l *Log) fail(op string, cause error) error {
	if l.failed == nil {
		l.failed = fmt.Errorf("%w: %s in %s: %w", ErrFailed, op, l.cfg.Dir, cause)
		l.cfg.Logger.Error("write-ahead log failed; no further writes are possible", "dir", l.cfg.Dir, "op", op, "err", cause)
	}
	return l.failed
}

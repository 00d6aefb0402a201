package wal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Open opens the log in cfg.Dir, or returns an empty log if there is none. It reads every segment header. It also reads
// the whole last segment, and syncs that segment. The frames of the other segments are verified by Replay. Open does
// not modify any file.
//
// It can return ErrCorrupt, ErrNewerFormat or a file system error.
func Open(cfg Config) (*Log, error) {
	l := newLog(cfg)
	if err := l.load(); err != nil {
		return nil, fmt.Errorf("open log %s: %w", cfg.Dir, err)
	}
	l.next = l.written
	l.durable.Store(uint64(l.written))
	for _, s := range l.segments {
		l.bytes.Add(s.size)
	}
	return l, nil
}

// load finds the segments and determines where each one ends.
func (l *Log) load() error {
	err := l.forEachHeader(func(s segment, last bool, err error) error {
		l.number = s.number
		if errors.Is(err, errTorn) {
			// A crash interrupted the creation of this segment, so ignore the file and reuse its number. This is
			// plausible only if the segment is number 1 or has a predecessor, because a segment is never dropped before
			// its successor has been fully created.
			if last && (len(l.segments) > 0 || s.number == 1) {
				return nil
			}
			err = corrupt(s.number, 0, "incomplete header")
		}
		if err == nil {
			l.segments = append(l.segments, s)
			l.number++ // this cannot overflow, because Log.create fails when the numbers run out
		}
		return err
	})
	if err != nil || len(l.segments) == 0 {
		return err
	}
	return l.findEnds()
}

// forEachHeader reads the header of each segment in order, and calls fn with the segment and any error from reading it.
func (l *Log) forEachHeader(fn func(s segment, last bool, err error) error) error {
	numbers, err := l.list()
	for i := 0; i < len(numbers) && err == nil; i++ {
		s := segment{number: numbers[i]}
		herr := l.withFile(s.number, s.readHeader)
		err = fn(s, i == len(numbers)-1, herr)
	}
	return err
}

// list returns the numbers of the segments in ascending order.
func (l *Log) list() (numbers []uint32, err error) {
	names, err := l.fs.List(l.cfg.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, name := range names {
		if n, ok := segmentNumber(name); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

func (l *Log) findEnds() error {
	last := len(l.segments) - 1
	for i := range l.segments[:last] {
		s, next := &l.segments[i], &l.segments[i+1]
		if next.first < s.first {
			return corrupt(next.number, 16, fmt.Sprintf("the segment starts at position %d, "+
				"before the previous segment's start at %d", next.first, s.first))
		}
		s.end = next.first
		if s.size < s.offset(s.end) {
			return corrupt(s.number, s.size, fmt.Sprintf("the segment is truncated: it should extend to position %d (offset %d), "+
				"where the next segment begins", s.end, s.offset(s.end)))
		}
	}
	s := &l.segments[last]
	if err := l.withFile(s.number, func(file vfs.File) error { return l.findEnd(file, s) }); err != nil {
		return err
	}
	l.written = s.end
	// Sync the directory, in case a previous process removed segments without syncing it. Otherwise a crash could undo
	// those removals while keeping later ones, which would leave a gap in the log.
	return database.SyncDir(l.fs, l.cfg.Dir)
}

// findEnd sets s.end by reading the last segment up to the first invalid or incomplete frame, if any, and then syncs
// the file.
func (l *Log) findEnd(file vfs.File, s *segment) error {
	scan := newScanner(file, s, s.size)
	before := l.cfg.Before
	var err error
	for err == nil && (before == 0 || scan.pos() < before) {
		_, _, err = scan.next()
	}
	s.end = scan.pos()
	switch {
	case err == nil:
		l.cfg.Logger.Warn("discarding the end of the log, which was never durable",
			"dir", l.cfg.Dir, "file", segmentName(s.number), "offset", scan.off, "bytes", s.size-scan.off)
		return file.Sync()
	case before > s.end && (errors.Is(err, errTorn) || errors.Is(err, io.EOF)):
		return corrupt(s.number, scan.off, fmt.Sprintf("the log ends at position %d, although it was durable up "+
			"to position %d", s.end, before))
	case errors.Is(err, errTorn):
		mark, err := scan.findMark(func(durable Pos) bool { return durable > s.end })
		if err != nil {
			return err
		}
		if mark != 0 { // a later mark frame shows that the invalid frame had been synced
			return corrupt(s.number, scan.off, "bad frame in the durable part of the log")
		}
		l.cfg.Logger.Warn("log ends in an incomplete write, which is discarded",
			"dir", l.cfg.Dir, "file", segmentName(s.number), "offset", scan.off, "bytes", s.size-scan.off)
	case !errors.Is(err, io.EOF):
		return err
	}
	return file.Sync()
}

// Replay calls fn, in order, for the frames that were appended before the call, starting at the given position.
// Position 0 selects all frames. Any other position must be at least as high as every position passed to Drop. The
// payload is valid only during the call of fn. fn may use the log, but Replay fails if frames that it has yet to read
// are dropped.
//
// Replay returns the first error from fn. It returns ErrMissing if the position is outside the log. If a frame is
// corrupt, Replay replays the preceding frames and then returns ErrCorrupt. It can also return ErrFailed, ErrClosed or
// a file system error.
func (l *Log) Replay(from Pos, fn func(pos Pos, kind byte, payload []byte) error) error {
	if err := l.Flush(); err != nil {
		return fmt.Errorf("replay log: %w", err)
	}
	l.mu.Lock()
	segments := slices.Clone(l.segments)
	l.mu.Unlock()
	if err := covers(segments, from); err != nil {
		return err
	}
	for i := range segments {
		s := &segments[i]
		if s.end <= max(from, s.first) {
			continue
		}
		if err := l.withFile(s.number, func(file vfs.File) error { return replay(file, s, from, fn) }); err != nil {
			return fmt.Errorf("replay log %s: %w", l.cfg.Dir, err)
		}
	}
	return nil
}

func covers(segments []segment, from Pos) error {
	first, end := Pos(1), Pos(1)
	if len(segments) > 0 {
		first, end = segments[0].first, segments[len(segments)-1].end
	}
	if from != 0 && (from < first || from > end) {
		return fmt.Errorf("replay log from %d: %w: the log covers positions %d to %d", from, ErrMissing, first, end)
	}
	return nil
}

func replay(file vfs.File, s *segment, from Pos, fn func(Pos, byte, []byte) error) error {
	scan := newScanner(file, s, s.offset(s.end))
	err := scan.forEachFrame(func(pos Pos, kind byte, payload []byte) error {
		if pos < from {
			return nil
		}
		return fn(pos, kind, payload)
	})
	if errors.Is(err, errTorn) {
		return corrupt(s.number, scan.off, "bad frame")
	}
	return err
}

// withFile opens a segment for reading, calls fn and closes the file.
func (l *Log) withFile(number uint32, fn func(vfs.File) error) error {
	f, err := l.fs.Open(l.path(number))
	if err != nil {
		return err
	}
	return errors.Join(fn(f), f.Close())
}

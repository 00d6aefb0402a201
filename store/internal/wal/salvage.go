package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// KindHole is the frame kind that Salvage uses to report a gap in the log.
const KindHole = markKind

// Salvage calls fn, in order, for every frame that it can recover from a log, no matter how corrupt the log is. The log
// must not be open, and is not modified. payload is valid only during the call of fn.
//
// Where frames are missing, because they were dropped or are corrupt, Salvage calls fn with KindHole and the position
// at which reading resumes. After corruption, reading resumes at the next mark (a frame that Sync writes), or at the
// next segment. Frames missing at the end of the log are not reported.
//
// Salvage returns the first error from fn, ErrNewerFormat or a file system error.
func Salvage(cfg Config, fn func(pos Pos, kind byte, payload []byte) error) error {
	l := newLog(cfg)
	var segments []segment // the segments with readable headers
	err := l.forEachHeader(func(s segment, _ bool, err error) error {
		if errors.Is(err, errTorn) || errors.Is(err, ErrCorrupt) || errors.Is(err, io.ErrUnexpectedEOF) || database.IsUnreadable(err) {
			l.cfg.Logger.Warn("skipping a log segment", "dir", cfg.Dir, "file", segmentName(s.number), "err", err)
			return nil
		}
		segments = append(segments, s)
		return err
	})
	end := Pos(1) // the position up to which frames have been read
	for i := 0; i < len(segments) && err == nil; i++ {
		s := &segments[i]
		if end < s.first {
			if err = fn(s.first, KindHole, nil); err != nil {
				break
			}
		}
		limit := s.size
		if i+1 < len(segments) && segments[i+1].first >= s.first {
			limit = min(limit, s.offset(segments[i+1].first))
		}
		err = l.withFile(s.number, func(file vfs.File) error {
			end, err = salvage(newScanner(zeroFillingFile{file}, s, limit), fn)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("salvage log %s: %w", cfg.Dir, err)
	}
	return nil
}

// zeroFillingFile is a file that returns zeros for unreadable disk blocks. Zeros never form a valid frame.
type zeroFillingFile struct{ vfs.File }

func (p zeroFillingFile) ReadAt(b []byte, off int64) (n int, err error) {
	const block = 4 << 10
	if n, err = p.File.ReadAt(b, off); !database.IsUnreadable(err) {
		return n, err
	}
	for n = 0; n < len(b); n += block {
		part := b[n:min(n+block, len(b))]
		if _, err := p.File.ReadAt(part, off+int64(n)); database.IsUnreadable(err) {
			clear(part)
		} else if err != nil {
			return n, err
		}
	}
	return len(b), nil
}

func salvage(scan *scanner, fn func(pos Pos, kind byte, payload []byte) error) (end Pos, err error) {
	for {
		if err := scan.forEachFrame(fn); !errors.Is(err, errTorn) {
			return scan.pos(), err
		}
		off, err := scan.findMark(func(Pos) bool { return true })
		if off == 0 || err != nil {
			return scan.pos(), err
		}
		scan.off = off
		if err := fn(scan.pos(), KindHole, nil); err != nil {
			return scan.pos(), err
		}
	}
}

// findMark searches forward from the current offset, byte by byte, for a mark. A mark is a frame that records the
// position up to which the log was durable. That position must satisfy the given predicate. findMark returns the file
// offset of the mark, or 0 if there is none.
func (s *scanner) findMark(wanted func(durable Pos) bool) (int64, error) {
	for off := s.off; s.limit-off >= markBytes; {
		b, err := s.bytes(off, min(scanBytes, s.limit-off))
		if err != nil {
			return 0, err
		}
		for ; len(b) >= markBytes; b, off = b[1:], off+1 {
			if s.isMark(b[:markBytes], off) && wanted(Pos(binary.BigEndian.Uint64(b[frameHeader:]))) {
				return off, nil
			}
		}
	}
	return 0, nil
}

// Begin creates an empty log whose first frame will have position pos or higher. cfg.Dir must not contain a log.
func Begin(cfg Config, pos Pos) error {
	l := newLog(cfg)
	l.written = pos
	if err := l.create(); err != nil {
		return fmt.Errorf("begin log %s: %w", cfg.Dir, err)
	}
	return l.file.Close()
}

package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// KindHole is the kind with which Salvage reports damage.
const KindHole = markKind

// Salvage calls fn, in order, for every frame that it finds in a log that is not open, however
// damaged the log is. Where something is missing, as it was dropped or is damaged, it calls fn
// with KindHole and the position from which on it reads again. Behind damage that is the next
// place which a Sync has marked. What is missing at the end is not reported. payload is valid
// during the call of fn only. Salvage changes nothing.
//
// Errors: that of fn, ErrNewerFormat, that of the file system.
func Salvage(cfg Config, fn func(pos Pos, kind byte, payload []byte) error) error {
	l := newLog(cfg)
	var segments []segment // whose headers can be read
	err := l.headers(func(s segment, _ bool, err error) error {
		if errors.Is(err, errTorn) || errors.Is(err, ErrCorrupt) || errors.Is(err, io.ErrUnexpectedEOF) || database.IsUnreadable(err) {
			l.cfg.Logger.Warn("a log segment is passed over", "dir", cfg.Dir, "file", segmentName(s.number), "err", err)
			return nil
		}
		segments = append(segments, s)
		return err
	})
	end := Pos(1) // of what was read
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
			end, err = salvage(newScanner(patched{file}, s, limit), fn)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("salvage log %s: %w", cfg.Dir, err)
	}
	return nil
}

// patched reads zeros where the disk cannot read a block. No frame is made of them.
type patched struct{ vfs.File }

func (p patched) ReadAt(b []byte, off int64) (n int, err error) {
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
		if err := scan.frames(fn); !errors.Is(err, errTorn) {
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

// findMark returns the offset of the first mark at or behind the next frame whose position, below
// which all was durable, is one that is wanted; 0 if there is none.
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

// Begin makes an empty log whose first frame will be at pos or above. cfg.Dir must have none.
func Begin(cfg Config, pos Pos) error {
	l := newLog(cfg)
	l.written = pos
	if err := l.create(); err != nil {
		return fmt.Errorf("begin log %s: %w", cfg.Dir, err)
	}
	return l.file.Close()
}

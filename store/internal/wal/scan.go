package wal

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// scanBytes is the minimum size of a read, except at the end of a segment.
const scanBytes = 1 << 20

// scanner reads the frames of one segment in order. Its buffer holds scanBytes, or the largest frame if that is larger.
// The buffer never exceeds the file size, even if a length field is corrupt.
type scanner struct {
	file  vfs.File
	seg   *segment
	limit int64 // file offset at which reading stops
	off   int64 // file offset of the next frame

	window []byte // buffered file contents, beginning at the file offset s.start
	start  int64
	seal   sealer
}

func newScanner(file vfs.File, seg *segment, limit int64) *scanner {
	return &scanner{file: file, seg: seg, limit: limit, off: headerBytes}
}

// pos returns the position of the next frame.
func (s *scanner) pos() Pos { return s.seg.first + Pos(s.off-headerBytes) }

// next returns the next frame. payload is valid until the next call. The error is io.EOF at the offset s.limit, errTorn
// if there is no valid frame at the current offset, or a read error.
func (s *scanner) next() (kind byte, payload []byte, err error) {
	left := s.limit - s.off
	if left == 0 {
		return 0, nil, io.EOF
	}
	if left < frameHeader {
		return 0, nil, errTorn
	}
	b, err := s.bytes(s.off, frameHeader)
	if err != nil {
		return 0, nil, err
	}
	length := int64(binary.BigEndian.Uint32(b))
	if length == 0 || length > maxLength || uncountedHeaderBytes+length > left {
		return 0, nil, errTorn
	}
	if b, err = s.bytes(s.off, uncountedHeaderBytes+length); err != nil {
		return 0, nil, err
	}
	if !s.seal.valid(b, s.pos(), s.seg.salt) {
		return 0, nil, errTorn
	}
	s.off += uncountedHeaderBytes + length
	return b[uncountedHeaderBytes], b[frameHeader:], nil
}

// forEachFrame calls fn for each remaining frame, except for marks (the frames that record syncs). It returns nil when
// it reaches the offset s.limit. Otherwise it returns the first error from reading a frame or from fn.
func (s *scanner) forEachFrame(fn func(pos Pos, kind byte, payload []byte) error) error {
	for {
		pos := s.pos()
		kind, payload, err := s.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && kind != markKind {
			err = fn(pos, kind, payload)
		}
		if err != nil {
			return err
		}
	}
}

// bytes returns n bytes of the file at offset off. The range must end at or before the offset s.limit. The result is
// valid until the next call.
func (s *scanner) bytes(off, n int64) ([]byte, error) {
	if i := off - s.start; i >= 0 && i+n <= int64(len(s.window)) {
		return s.window[i : i+n], nil
	}
	want := min(max(n, scanBytes), s.limit-off)
	if int64(cap(s.window)) < want {
		s.window = make([]byte, want)
	}
	s.window, s.start = s.window[:want], off
	if _, err := io.ReadFull(io.NewSectionReader(s.file, off, want), s.window); err != nil {
		s.window = s.window[:0]
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // callers would take io.EOF to mean that s.limit was reached
		}
		return nil, err
	}
	return s.window[:n], nil
}

func (s *scanner) isMark(b []byte, off int64) bool {
	return b[uncountedHeaderBytes] == markKind && binary.BigEndian.Uint32(b) == markBytes-uncountedHeaderBytes &&
		s.seal.valid(b, s.seg.first+Pos(off-headerBytes), s.seg.salt)
}

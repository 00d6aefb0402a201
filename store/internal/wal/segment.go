package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

const (
	magic       = "signpwal"
	format      = 1
	headerBytes = 32
)

// segment describes one file of the log. It holds the frames with positions in [first, end). They may be followed by
// the remains of an incomplete write.
type segment struct {
	number uint32
	first  Pos
	end    Pos
	salt   uint32
	size   int64 // file size in bytes
}

func (s *segment) offset(pos Pos) int64 { return headerBytes + int64(pos-s.first) }

func segmentName(number uint32) string { return fmt.Sprintf("%08d.wal", number) }

// segmentNumber is the inverse of segmentName. It returns false if name is not a segment name.
func segmentNumber(name string) (uint32, bool) {
	digits, ok := strings.CutSuffix(name, ".wal")
	n, err := strconv.ParseUint(digits, 10, 32)
	if !ok || err != nil || n == 0 || segmentName(uint32(n)) != name {
		return 0, false
	}
	return uint32(n), true
}

func (s *segment) header() []byte {
	b := append(make([]byte, 0, headerBytes), magic...)
	b = binary.BigEndian.AppendUint32(b, format)
	b = binary.BigEndian.AppendUint32(b, s.number)
	b = binary.BigEndian.AppendUint64(b, uint64(s.first))
	b = binary.BigEndian.AppendUint32(b, s.salt)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// errTorn indicates a header or frame that is incomplete or invalid.
var errTorn = errors.New("torn")

// readHeader sets s.size, s.first and s.salt from the file. It returns errTorn if the header is incomplete or invalid
// and nothing follows the header. A crash during the creation of a segment leaves such a file.
func (s *segment) readHeader(file vfs.File) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	s.size = info.Size()
	if s.size < headerBytes {
		return errTorn
	}
	b := make([]byte, headerBytes)
	if _, err := io.ReadFull(io.NewSectionReader(file, 0, headerBytes), b); err != nil {
		return err
	}
	if string(b[:8]) != magic || crc32.Checksum(b[:28], castagnoli) != binary.BigEndian.Uint32(b[28:]) {
		if s.size == headerBytes {
			return errTorn
		}
		return corrupt(s.number, 0, "bad header")
	}
	if f := binary.BigEndian.Uint32(b[8:]); f != format {
		return fmt.Errorf("%w: %s has format %d, but this binary supports %d", ErrNewerFormat, segmentName(s.number), f, format)
	}
	if n := binary.BigEndian.Uint32(b[12:]); n != s.number {
		return corrupt(s.number, 12, fmt.Sprintf("is segment %d", n))
	}
	s.first = Pos(binary.BigEndian.Uint64(b[16:]))
	if s.first == 0 || s.first > maxPos-Pos(s.size) {
		return corrupt(s.number, 16, fmt.Sprintf("impossible position %d", s.first))
	}
	s.salt = binary.BigEndian.Uint32(b[24:])
	return nil
}

func corrupt(number uint32, offset int64, what string) error {
	return fmt.Errorf("%w: %s at offset %d: %s", ErrCorrupt, segmentName(number), offset, what)
}

// create starts a new segment for subsequent writes. When it returns, the header and the directory entry are
// durable. The caller must hold l.mu.
func (l *Log) create() error {
	if len(l.segments) == 0 {
		if err := database.MakeDir(l.fs, l.cfg.Dir); err != nil {
			return err
		}
	}
	if l.number == math.MaxUint32 {
		return errors.New("no segment numbers left")
	}
	s := segment{number: l.number, first: l.written, end: l.written, salt: l.salt, size: headerBytes}
	file, err := l.fs.Create(l.path(s.number), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = file.Write(s.header())
	if err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = database.SyncDir(l.fs, l.cfg.Dir)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	l.file = file
	l.segments = append(l.segments, s)
	l.bytes.Add(headerBytes)
	l.number++
	return nil
}

func (l *Log) path(number uint32) string {
	return l.fs.PathJoin(l.cfg.Dir, segmentName(number))
}

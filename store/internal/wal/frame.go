package wal

import (
	"encoding/binary"
	"hash/crc32"
)

// Pos is a position in the log, as described in the package comment. Zero is not a valid position.
type Pos uint64

const (
	// MaxFrameBytes is the maximum size of a frame's payload.
	MaxFrameBytes = 64 << 20
	// MaxKind is the highest kind a caller may use.
	MaxKind = markKind - 1

	markKind             = 255
	frameHeader          = 9                 // size of the length, crc and kind fields
	uncountedHeaderBytes = 8                 // the header bytes that the length field does not count
	markBytes            = frameHeader + 8   // total size of a mark, the frame that records a sync
	maxPos               = Pos(1<<63 - 1)    // upper bound for positions, so that sums cannot overflow
	sealedBytes          = 1 + 8 + 4 + 4     // size of the kind, position, length and salt that the checksum covers
	maxLength            = MaxFrameBytes + 1 // maximum value of the length field: the kind byte plus the payload
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sealer computes frame checksums. It extends the checksum of a payload with the frame's kind, position and length, and
// the segment's salt. A frame is therefore valid only at its original position and in its original segment. A sealer
// has a buffer for these fields to avoid allocations, and is not safe for concurrent use.
type sealer struct{ b [sealedBytes]byte }

func (s *sealer) seal(sum uint32, kind byte, pos Pos, length, salt uint32) uint32 {
	s.b[0] = kind
	binary.BigEndian.PutUint64(s.b[1:], uint64(pos))
	binary.BigEndian.PutUint32(s.b[9:], length)
	binary.BigEndian.PutUint32(s.b[13:], salt)
	return crc32.Update(sum, castagnoli, s.b[:])
}

// appendHeader appends a frame header to buf. payloadSum is the checksum of the frame's payload.
func (s *sealer) appendHeader(buf []byte, payloadSum uint32, kind byte, pos Pos, payloadBytes int, salt uint32) []byte {
	length := uint32(payloadBytes) + 1
	buf = binary.BigEndian.AppendUint32(buf, length)
	buf = binary.BigEndian.AppendUint32(buf, s.seal(payloadSum, kind, pos, length, salt))
	return append(buf, kind)
}

// valid reports whether frame, including its header, has the correct checksum for position pos.
func (s *sealer) valid(frame []byte, pos Pos, salt uint32) bool {
	length, crc := binary.BigEndian.Uint32(frame), binary.BigEndian.Uint32(frame[4:])
	sum := crc32.Update(0, castagnoli, frame[frameHeader:])
	return s.seal(sum, frame[uncountedHeaderBytes], pos, length, salt) == crc
}

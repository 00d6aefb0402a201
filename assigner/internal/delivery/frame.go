package delivery

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// The journal file consists of a header followed by records. Numbers are big-endian.
//
//	┌────────────┬─────────┬───────┬──────┐
//	│ "signpjnl" │ format4 │ salt8 │ crc4 │                header, 24 bytes
//	└────────────┴─────────┴───────┴──────┘
//	┌───────┬─────────┬──────┬───────┬──────────┐
//	│ mark4 │ length4 │ crc4 │ kind1 │ payload  │            record, 13 bytes and payload
//	└───────┴─────────┴──────┴───────┴──────────┘
//	put:  seq8 time8 flags1 message        an announce, in CBOR with its publisher as OrigPeer
//	done: seq8 publisher                   the publisher's announces up to seq were delivered or dropped
//
// The mark is the first four bytes of the salt. A reader searches for it to find the next record after a damaged one. A
// record's CRC covers the salt, kind and payload. The salt is random and never leaves the journal, so a sender cannot
// embed a valid record in an announce.
const (
	magic          = "signpjnl"
	formatVersion  = 1
	headerBytes    = 24
	recordHeader   = 13
	maxRecordBytes = 16 << 10 // payload limit; the trim function keeps announces below this size

	recordPut  = 1
	recordDone = 2

	flagDirect     = 1
	flagUnassigned = 2
)

// errNewer means that the file was written by a later release.
var errNewer = errors.New("journal has a newer format: run the version that wrote it, or move the file away")

type salt [8]byte

// newSalt returns a cryptographically random salt.
func newSalt() (s salt) {
	_, _ = rand.Read(s[:]) // it never fails
	return s
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (s salt) sum(kind byte, payload []byte) uint32 {
	sum := crc32.Update(0, castagnoli, s[:])
	sum = crc32.Update(sum, castagnoli, []byte{kind})
	return crc32.Update(sum, castagnoli, payload)
}

func (s salt) appendHeader(b []byte) []byte {
	start := len(b)
	b = append(b, magic...)
	b = binary.BigEndian.AppendUint32(b, formatVersion)
	b = append(b, s[:]...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

func (s salt) appendRecord(b []byte, kind byte, payload []byte) []byte {
	b = append(b, s[:4]...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
	b = binary.BigEndian.AppendUint32(b, s.sum(kind, payload))
	b = append(b, kind)
	return append(b, payload...)
}

// readHeader returns the file's salt. It returns errNewer for an unknown format, and another error for a damaged
// header.
func readHeader(b []byte) (s salt, err error) {
	if len(b) < headerBytes || string(b[:8]) != magic ||
		crc32.Checksum(b[:headerBytes-4], castagnoli) != binary.BigEndian.Uint32(b[headerBytes-4:]) {
		return s, errors.New("journal's header is damaged")
	}
	if format := binary.BigEndian.Uint32(b[8:]); format != formatVersion {
		return s, fmt.Errorf("%w (%d, this version supports %d)", errNewer, format, formatVersion)
	}
	copy(s[:], b[12:20])
	return s, nil
}

// parseRecord parses the record at the start of b. n is the record's total length, or 0 if it is incomplete or damaged.
func (s salt) parseRecord(b []byte) (kind byte, payload []byte, n int) {
	if len(b) < recordHeader || !bytes.Equal(b[:4], s[:4]) {
		return 0, nil, 0
	}
	length := binary.BigEndian.Uint32(b[4:])
	if length > maxRecordBytes || int(length) > len(b)-recordHeader {
		return 0, nil, 0
	}
	kind, payload = b[12], b[recordHeader:recordHeader+int(length)]
	if s.sum(kind, payload) != binary.BigEndian.Uint32(b[8:]) {
		return 0, nil, 0
	}
	return kind, payload, recordHeader + int(length)
}

// scan calls visit for each valid record in b, which holds the journal file without its header. It returns the number
// of damaged regions between valid records, and the number of invalid bytes at the end of the file.
func (s salt) scan(b []byte, visit func(kind byte, payload []byte)) (damaged, torn int) {
	for len(b) > 0 {
		kind, payload, n := s.parseRecord(b)
		if n > 0 {
			if torn > 0 {
				damaged++
			}
			torn = 0
			visit(kind, payload)
			b = b[n:]
			continue
		}
		skip := bytes.Index(b[1:], s[:4]) + 1
		if skip == 0 {
			skip = len(b)
		}
		torn += skip
		b = b[skip:]
	}
	return damaged, torn
}

// encode returns the payload of a journal record that stores the announce. The caller must fill in the sequence number
// with setSequence.
func encode(an message.Announce, at time.Time) ([]byte, error) {
	m := message.Message{Cid: an.Head, Addrs: an.Publisher.Addrs, OrigPeer: an.Publisher.ID.String()}
	body, err := m.EncodeCBOR()
	if err != nil {
		return nil, err
	}
	b := make([]byte, 17, 17+len(body))
	binary.BigEndian.PutUint64(b[8:], uint64(at.UnixNano()))
	if an.Direct {
		b[16] = flagDirect
	}
	if len(b)+len(body) > maxRecordBytes {
		return nil, fmt.Errorf("announce of %s is too large: %d bytes", an.Head, len(body))
	}
	return append(b, body...), nil
}

// setSequence sets the sequence number and flagUnassigned in a payload returned by encode.
func setSequence(payload []byte, seq uint64, isUnassigned bool) {
	binary.BigEndian.PutUint64(payload, seq)
	if isUnassigned {
		payload[16] |= flagUnassigned
	}
}

// decode parses the payload of a journal record that stores an announce. isUnassigned is true if the publisher was
// unassigned when the record was written.
func decode(b []byte) (e *entry, isUnassigned bool, err error) {
	if len(b) < 17 {
		return nil, false, fmt.Errorf("record of %d bytes is too short", len(b))
	}
	m, err := message.DecodeCBOR(b[17:])
	if err != nil {
		return nil, false, err
	}
	an, err := m.Gossiped("")
	if err != nil {
		return nil, false, err
	}
	if err := an.Publisher.ID.Validate(); err != nil {
		return nil, false, err
	}
	an.Direct = b[16]&flagDirect != 0
	at := time.Unix(0, int64(binary.BigEndian.Uint64(b[8:])))
	return &entry{
		Announce: an, record: bytes.Clone(b), size: recordHeader + len(b),
		seq: binary.BigEndian.Uint64(b), at: wait.Past(at, time.Now()),
	}, b[16]&flagUnassigned != 0, nil
}

func encodeDone(publisher peer.ID, seq uint64) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(publisher)), seq)
	return append(b, publisher...)
}

func decodeDone(b []byte) (publisher peer.ID, seq uint64, ok bool) {
	if len(b) <= 8 {
		return "", 0, false
	}
	return peer.ID(b[8:]), binary.BigEndian.Uint64(b), true
}

package recent

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
)

// kind is the type of a record. The values are stored on disk.
type kind byte

const (
	kindBlock   kind = 1 // an advertisement, or a block of its entries
	kindHead    kind = 2 // the signed head that points to the CID
	kindApplied kind = 3 // the advertisement was applied; no data
	kindDone    kind = 4 // the advertisement has another final outcome; no data
)

const (
	headerBytes = 7
	maxCIDBytes = 256
)

// record describes one record of a file.
type record struct {
	kind   kind
	cid    []byte // valid only until the next record is read
	offset int64  // of the data
	size   int    // of the data
}

func appendRecord(b []byte, k kind, c cid.Cid, data []byte) []byte {
	b = append(b, byte(k))
	b = binary.BigEndian.AppendUint16(b, uint16(c.ByteLen()))
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = append(b, c.KeyString()...)
	return append(b, data...)
}

// scanRecords calls fn for each complete record between two offsets of a file. It stops without an error at a record that is
// incomplete or malformed.
func scanRecords(file io.ReaderAt, from, to int64, fn func(record)) error {
	r := bufio.NewReaderSize(io.NewSectionReader(file, from, to-from), 16<<10)
	var buf [headerBytes + maxCIDBytes]byte
	for from < to {
		if _, err := io.ReadFull(r, buf[:headerBytes]); err != nil {
			return ignoreEOF(err)
		}
		cidBytes := int(binary.BigEndian.Uint16(buf[1:]))
		size := int64(binary.BigEndian.Uint32(buf[3:]))
		rec := record{kind: kind(buf[0]), offset: from + int64(headerBytes+cidBytes), size: int(size)}
		from = rec.offset + size
		if rec.kind < kindBlock || rec.kind > kindDone || cidBytes > maxCIDBytes || size > schema.MaxBlockBytes || from > to {
			return nil
		}
		rec.cid = buf[headerBytes:][:cidBytes]
		if _, err := io.ReadFull(r, rec.cid); err != nil {
			return ignoreEOF(err)
		}
		fn(rec)
		if rec.size <= r.Buffered() {
			_, _ = r.Discard(rec.size) // it cannot fail for buffered bytes
		} else {
			r.Reset(io.NewSectionReader(file, from, to-from))
		}
	}
	return nil
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

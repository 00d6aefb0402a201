package publish

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/multiformats/go-varint"
)

// seenBlocks is the maximum number of block hashes that a carWriter remembers for deduplication. They take about 50 MB.
// Beyond the limit, a block may be written more than once, which only wastes space.
const seenBlocks = 1 << 20

// A carWriter writes a CARv2 file sequentially. The index, which has one entry per distinct multihash, is built with an
// external sort and written after the blocks. The headers are filled in last, when the root is known. A carWriter is
// not safe for concurrent use. The file layout, with sizes in bytes, is:
//
//	[pragma 11][header 40][CARv1: header 59, sections][index]
type carWriter struct {
	f        *os.File
	w        *bufio.Writer
	sorter   *sorter
	seen     map[[32]byte]struct{}
	pos      uint64 // offset of the next section within the CARv1 payload
	*content        // receives the block and byte counts
}

// carv1Head encodes the CARv1 header {"roots": [root], "version": 1} in dag-cbor. The root must be a CIDv1 with a
// sha2-256 multihash. That gives the header a fixed length, so space can be reserved before the root is known.
func carv1Head(root []byte) []byte {
	b := append([]byte{58}, "\xa2\x65roots\x81\xd8\x2a\x58\x25\x00"...)
	b = append(b, root...)
	return append(b, "\x67version\x01"...)
}

const (
	carv1HeadLen = 59
	payloadAt    = carv2.PragmaSize + carv2.HeaderSize
)

func newCARWriter(f *os.File, s *sorter, c *content) *carWriter {
	return &carWriter{
		f:       f,
		content: c,
		w:       bufio.NewWriterSize(io.NewOffsetWriter(f, payloadAt+carv1HeadLen), writeBuffer),
		sorter:  s,
		seen:    make(map[[32]byte]struct{}),
		pos:     carv1HeadLen,
	}
}

// put writes a block, unless it is known to be a duplicate. k must have a sha2-256 multihash.
func (w *carWriter) put(k cid.Cid, data []byte) error {
	mh := k.Hash()
	digest := [32]byte(mh[2:])
	if _, ok := w.seen[digest]; ok {
		return nil
	}
	if len(w.seen) < seenBlocks {
		w.seen[digest] = struct{}{}
	}
	if err := w.sorter.add(mh, int64(w.pos)); err != nil {
		return err
	}
	key := k.Bytes()
	head := varint.ToUvarint(uint64(len(key) + len(data)))
	w.w.Write(head) // bufio.Writer errors are sticky, so only the last write is checked
	w.w.Write(key)
	if _, err := w.w.Write(data); err != nil {
		return fmt.Errorf("write CAR: %w", err)
	}
	w.pos += uint64(len(head) + len(key) + len(data))
	w.Blocks++
	w.Bytes += int64(len(data))
	return nil
}

// finish writes the index and the headers, and records the file's layout in src. The caller must sync the file.
func (w *carWriter) finish(src *source, root cid.Cid) error {
	src.car = car{Roots: []cid.Cid{root}, DataOffset: payloadAt, DataSize: int64(w.pos)}
	src.IndexAt = payloadAt + src.DataSize
	w.seen = nil
	err := w.w.Flush()
	if err == nil {
		err = writeIndex(w.f, src.IndexAt, w.sorter, w.content)
	}
	if err == nil {
		head := bytes.NewBuffer(slices.Clone(carv2.Pragma))
		_, _ = carv2.NewHeader(w.pos).WriteTo(head) // writing to a bytes.Buffer cannot fail
		head.Write(carv1Head(root.Bytes()))
		_, err = w.f.WriteAt(head.Bytes(), 0)
	}
	return err
}

package publish

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"

	"github.com/ipfs/boxo/verifcid"
	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/multiformats/go-multihash"
	"github.com/multiformats/go-varint"
)

const (
	// maxSection bounds a section (CID and block) of a CAR in bytes; it is
	// go-car's own default. No client could fetch a larger block.
	maxSection = 8 << 20
	// maxCARHeader bounds the header in bytes: room for 25,000 roots.
	maxCARHeader = 1 << 20
	// writeBuffer is the buffer size for writing a CAR or an index. Each published path allocates such buffers, so
	// larger ones would dominate the cost of small files.
	writeBuffer = 64 << 10
)

// A car says where the blocks of a file are, as the manifest has it.
type car struct {
	Roots      []cid.Cid `json:"roots,omitempty"` // those whose blocks are there
	DataOffset int64     `json:"dataOffset"`      // offsets of sections count from here
	DataSize   int64     `json:"dataSize"`
}

// looksLikeCAR reports whether a file begins like a CAR. Anything else is
// published as a plain file, so only what can be nothing but a CAR header
// counts: the CARv2 pragma, or a length and a CBOR map of two whose first key
// is roots or version.
func looksLikeCAR(begin []byte) bool {
	if bytes.HasPrefix(begin, carv2.Pragma) {
		return true
	}
	length, n := binary.Uvarint(begin)
	if n <= 0 || length < 10 {
		return false
	}
	rest := begin[n:]
	return bytes.HasPrefix(rest, []byte("\xa2\x65roots")) || bytes.HasPrefix(rest, []byte("\xa2\x67version"))
}

// isCAR looks at the beginning of f.
func isCAR(f *os.File) (bool, error) {
	var begin [24]byte
	n, err := f.ReadAt(begin[:], 0)
	if err != nil && err != io.EOF {
		return false, err
	}
	return looksLikeCAR(begin[:n]), nil
}

// carName is that of a CAR, perhaps a compressed one.
var carName = regexp.MustCompile(`(?i)\.car(\.(gz|zst|xz|bz2|lz4|zip))?$`)

// unpaddedUnit is what 128 bytes of a Filecoin piece hold. The parts of a piece, and the index that
// some aggregators put behind the last part, begin at multiples of it.
const unpaddedUnit = 127

// A carReader reads the CARs of a file front to back. A Filecoin piece has several, with zeros
// between them, and so has what cat makes of CARs.
type carReader struct {
	file  *os.File
	size  int64
	from  *io.SectionReader // all of file
	buf   *bufio.Reader     // over from
	block []byte            // the last section

	inside     bool  // a CAR has begun, so that blocks follow
	end, after int64 // of the data of a CARv2, and of its index; else both are size
	unfinished bool  // nothing says how long the CARv2 is: its writer was interrupted

	roots  []cid.Cid
	absent map[string]bool // multihashes of roots whose blocks have not come
	left   string          // what was not read, and why
}

func newCARReader(f *os.File, size int64) *carReader {
	from := io.NewSectionReader(f, 0, size)
	buf := bufio.NewReaderSize(from, int(min(max(size, 4<<10), 1<<20)))
	return &carReader{file: f, size: size, from: from, buf: buf, end: size, after: size, absent: make(map[string]bool)}
}

func (r *carReader) pos() int64 {
	read, _ := r.from.Seek(0, io.SeekCurrent)
	return read - int64(r.buf.Buffered())
}

func (r *carReader) seek(to int64) {
	_, _ = r.from.Seek(to, io.SeekStart) // which fails only before the start
	r.buf.Reset(r.from)
}

// next returns the next block, whose bytes match its CID, and the offset of its section in the
// file. The block is valid until the next call. The error is io.EOF after the last block, and
// ErrBadCAR if the file is damaged.
func (r *carReader) next() (k cid.Cid, data []byte, offset int64, err error) {
	for {
		offset = r.pos()
		if offset >= r.end && r.end < r.size {
			r.seek(r.after)
			r.inside, r.end, r.after = false, r.size, r.size
			continue
		}
		ahead, err := r.buf.Peek(carv2.PragmaSize + carv2.HeaderSize)
		switch {
		case len(ahead) == 0 && err == io.EOF:
			return cid.Undef, nil, 0, io.EOF
		case len(ahead) == 0:
			return cid.Undef, nil, 0, err
		case ahead[0] == 0:
			ahead, _ = r.buf.Peek(r.buf.Buffered())
			_, _ = r.buf.Discard(len(ahead) - len(bytes.TrimLeft(ahead, "\x00")))
			r.inside = false
			continue
		case looksLikeCAR(ahead):
			err = r.begin(ahead, offset)
		case r.inside:
			if k, data, err = readSection(r.buf, &r.block); err == nil {
				err = checkBlock(k, data)
			}
			if err == nil && r.pos() > r.end {
				err = io.ErrUnexpectedEOF
			}
			if err == nil {
				delete(r.absent, string(k.Hash()))
				return k, data, offset, nil
			}
		case offset%unpaddedUnit == 0:
			r.left = fmt.Sprintf("what begins at byte %d is no CAR", offset)
			return cid.Undef, nil, 0, io.EOF
		default:
			err = errors.New("something else than a CAR begins there")
		}
		switch {
		case err == nil:
		case r.unfinished:
			r.left = fmt.Sprintf("its writer was interrupted: there is no whole block after byte %d", offset)
			return cid.Undef, nil, 0, io.EOF
		case errors.Is(err, io.ErrUnexpectedEOF):
			return cid.Undef, nil, 0, fmt.Errorf("%w: it is cut off in the block at byte %d: get the file anew", ErrBadCAR, offset)
		default:
			return cid.Undef, nil, 0, fmt.Errorf("%w: at byte %d: %w", ErrBadCAR, offset, err)
		}
	}
}

// begin reads the header of the CAR at offset, whose first bytes are ahead.
func (r *carReader) begin(ahead []byte, offset int64) error {
	if bytes.HasPrefix(ahead, carv2.Pragma) {
		var h carv2.Header
		if rest := ahead[carv2.PragmaSize:]; len(rest) == carv2.HeaderSize && len(bytes.Trim(rest, "\x00")) == 0 {
			r.unfinished, r.left = true, "its writer was interrupted"
			r.seek(offset + int64(len(ahead)))
			return nil
		} else if _, err := h.ReadFrom(bytes.NewReader(rest)); err != nil {
			return err
		}
		if r.end = offset + int64(h.DataOffset+h.DataSize); r.end > r.size || r.end < offset {
			return fmt.Errorf("its data ends beyond the %d bytes of the file", r.size)
		}
		if r.after = r.end; h.HasIndex() {
			var x index
			if r.after = r.size; x.readBuckets(r.file, offset+int64(h.IndexOffset), r.size) == nil {
				r.after = x.end
			}
		}
		r.seek(offset + int64(h.DataOffset))
		return nil
	}
	head, err := carv2.NewBlockReader(r.buf, carv2.MaxAllowedHeaderSize(maxCARHeader))
	if err != nil {
		return err
	}
	r.inside = true
	r.roots = append(r.roots, head.Roots...)
	for _, root := range head.Roots {
		r.absent[string(root.Hash())] = true
	}
	return nil
}

// found returns the roots whose blocks were read, and what is odd about the others.
func (r *carReader) found() (roots []cid.Cid, odd string) {
	if len(r.roots) == 0 {
		odd = "it names no root"
	}
	for _, root := range r.roots {
		switch {
		case !r.absent[string(root.Hash())], isIdentity(root) && len(root.Hash()) > 2: // which has its data
			if !slices.Contains(roots, root) {
				roots = append(roots, root)
			}
		case isIdentity(root):
			odd = "its root is a placeholder"
		default:
			odd = fmt.Sprintf("its root %s is not in it", root)
		}
	}
	return roots, odd
}

// errHashMismatch says that a block is not the one its CID names.
var errHashMismatch = errors.New("bytes do not match the CID")

// checkBlock holds if data is what k names and a client would accept k's hash
// function as proof: those that boxo lets through, digests of 20 bytes or more.
func checkBlock(k cid.Cid, data []byte) error {
	if err := verifcid.ValidateCid(verifcid.DefaultAllowlist, k); err != nil && !isIdentity(k) {
		return fmt.Errorf("%s: %w", k, err)
	}
	if own, err := k.Prefix().Sum(data); err != nil || !own.Equals(k) {
		return fmt.Errorf("%s: %w", k, errHashMismatch)
	}
	return nil
}

// isIdentity reports whether k carries its data itself. Such blocks are neither
// indexed nor advertised: a client that has the CID has the block.
func isIdentity(k cid.Cid) bool { return k.Prefix().MhType == multihash.IDENTITY }

// readSection reads a block and its CID into buf, which grows if need be, and does not compare them.
func readSection(r *bufio.Reader, buf *[]byte) (cid.Cid, []byte, error) {
	length, err := varint.ReadUvarint(r)
	if err != nil {
		return cid.Undef, nil, err
	}
	if length > maxSection {
		return cid.Undef, nil, fmt.Errorf("a block of %d bytes, the most are %d", length, maxSection)
	}
	*buf = slices.Grow((*buf)[:0], int(length))[:length]
	if _, err := io.ReadFull(r, *buf); err != nil {
		return cid.Undef, nil, io.ErrUnexpectedEOF
	}
	n, k, err := cid.CidFromBytes(*buf)
	return k, (*buf)[n:], err
}

// seenBlocks is how many blocks a carWriter remembers in order not to write
// them twice: about 50 MB. Beyond it a repeated block may be in the CAR more
// than once, which costs space and nothing else.
const seenBlocks = 1 << 20

// A carWriter builds a CARv2 file front to back. Its index, with one entry for
// every different multihash, is sorted outside memory and comes last; the root
// is filled in at the end. It is not safe for concurrent use.
//
//	[pragma 11][header 40][CARv1: header 59, sections][index]
type carWriter struct {
	f        *os.File
	w        *bufio.Writer
	sorter   *sorter
	seen     map[[32]byte]struct{}
	pos      uint64 // in the payload
	*content        // what is in it
}

// carv1Head encodes a CARv1 header with one root that is a CIDv1 with a
// sha2-256 multihash, so that its length is known before the root is:
// {"roots": [root], "version": 1} in DAG-CBOR.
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

// put writes a block, unless it is remembered as written. k has a sha2-256
// multihash.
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
	w.w.Write(head) // a bufio.Writer keeps its first error
	w.w.Write(key)
	if _, err := w.w.Write(data); err != nil {
		return fmt.Errorf("write CAR: %w", err)
	}
	w.pos += uint64(len(head) + len(key) + len(data))
	w.Blocks++
	w.Bytes += int64(len(data))
	return nil
}

// finish writes the rest of the file, and says in src where everything is. Syncing it is the caller's.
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
		_, _ = carv2.NewHeader(w.pos).WriteTo(head) // a buffer takes all
		head.Write(carv1Head(root.Bytes()))
		_, err = w.f.WriteAt(head.Bytes(), 0)
	}
	return err
}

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
	// maxSection is the maximum size in bytes of a CAR section, which is a CID and its block. It matches the default of
	// go-car. No client could fetch a larger block.
	maxSection = 8 << 20
	// maxCARHeader is the maximum size in bytes of a CAR header. It is enough for 25,000 roots.
	maxCARHeader = 1 << 20
	// writeBuffer is the buffer size for writing a CAR or an index. Each published path allocates such buffers, so
	// larger ones would dominate the cost of small files.
	writeBuffer = 64 << 10
)

// A car describes the roots and the data region of a CAR file. It is stored in the manifest.
type car struct {
	Roots      []cid.Cid `json:"roots,omitempty"` // only roots whose blocks are present
	DataOffset int64     `json:"dataOffset"`      // the file offset to which section offsets are relative
	DataSize   int64     `json:"dataSize"`
}

// looksLikeCAR reports whether the given bytes are the start of a CAR file. Any other file is published as a plain
// file, so the test accepts only two unambiguous CAR headers:
//   - the CARv2 pragma;
//   - a length, followed by a two-element CBOR map whose first key is "roots" or "version".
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

// isCAR reports whether f starts with a CAR header.
func isCAR(f *os.File) (bool, error) {
	var begin [24]byte
	n, err := f.ReadAt(begin[:], 0)
	if err != nil && err != io.EOF {
		return false, err
	}
	return looksLikeCAR(begin[:n]), nil
}

// carName matches the name of a CAR file, with or without a compression suffix.
var carName = regexp.MustCompile(`(?i)\.car(\.(gz|zst|xz|bz2|lz4|zip))?$`)

// unpaddedUnit is the alignment, in bytes, of the parts of a Filecoin piece. A piece holds 127 bytes of payload in
// every 128 bytes. The index that some aggregators append after the last part has the same alignment.
const unpaddedUnit = 127

// A carReader reads the blocks of a CAR file sequentially. The file may contain several CARs, either concatenated
// directly or separated by zero padding as in a Filecoin piece.
type carReader struct {
	file  *os.File
	size  int64
	from  *io.SectionReader // covers the entire file
	buf   *bufio.Reader     // buffered reader over r.from
	block []byte            // the most recently read section

	inside     bool  // a CAR header has been read, so blocks are expected next
	end, after int64 // where the current CARv2's data and its index end; the file size outside a CARv2
	unfinished bool  // the CARv2 header is blank because its writer was interrupted

	roots  []cid.Cid
	absent map[string]bool // multihashes of the roots whose blocks have not been seen yet
	left   string          // explains to the user why part of the file was not read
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
	_, _ = r.from.Seek(to, io.SeekStart) // fails only for a negative offset
	r.buf.Reset(r.from)
}

// next returns the next block, verified against its CID, and the file offset of its section. The block is valid until
// the next call. next returns io.EOF after the last block, and ErrBadCAR if the file is corrupt.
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
			err = r.readHeader(ahead, offset)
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
			r.left = fmt.Sprintf("the data at byte %d is not a CAR", offset)
			return cid.Undef, nil, 0, io.EOF
		default:
			err = errors.New("the data at that offset is not a CAR")
		}
		switch {
		case err == nil:
		case r.unfinished:
			r.left = fmt.Sprintf("the program that wrote the CAR was interrupted: there is no complete block after byte %d", offset)
			return cid.Undef, nil, 0, io.EOF
		case errors.Is(err, io.ErrUnexpectedEOF):
			return cid.Undef, nil, 0, fmt.Errorf(
				"%w: the file is truncated in the block at byte %d: download or create the file again", ErrBadCAR, offset)
		default:
			return cid.Undef, nil, 0, fmt.Errorf("%w: at byte %d: %w", ErrBadCAR, offset, err)
		}
	}
}

// readHeader reads the header of the CAR that starts at the given offset. The caller passes in the first bytes at that
// offset.
func (r *carReader) readHeader(ahead []byte, offset int64) error {
	if bytes.HasPrefix(ahead, carv2.Pragma) {
		var h carv2.Header
		if rest := ahead[carv2.PragmaSize:]; len(rest) == carv2.HeaderSize && len(bytes.Trim(rest, "\x00")) == 0 {
			r.unfinished, r.left = true, "the program that wrote the CAR was interrupted"
			r.seek(offset + int64(len(ahead)))
			return nil
		} else if _, err := h.ReadFrom(bytes.NewReader(rest)); err != nil {
			return err
		}
		r.end = offset + int64(h.DataOffset+h.DataSize)
		if r.end > r.size || r.end < offset {
			return fmt.Errorf("the CAR header declares more data than the %d bytes of the file", r.size)
		}
		r.after = r.end
		if h.HasIndex() {
			var x index
			r.after = r.size
			if x.readBuckets(r.file, offset+int64(h.IndexOffset), r.size) == nil {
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

// presentRoots returns the CAR's roots whose blocks are present. The second result is a warning for the user if the CAR
// has no roots, or if a root is missing or is a placeholder (an identity CID without data).
func (r *carReader) presentRoots() (roots []cid.Cid, odd string) {
	if len(r.roots) == 0 {
		odd = "the CAR names no root"
	}
	for _, root := range r.roots {
		switch {
		// A root is also present if it is an identity CID with data, because the CID contains the block.
		case !r.absent[string(root.Hash())], isIdentity(root) && len(root.Hash()) > 2:
			if !slices.Contains(roots, root) {
				roots = append(roots, root)
			}
		case isIdentity(root):
			odd = "the CAR's root is a placeholder"
		default:
			odd = fmt.Sprintf("the CAR does not contain its root block %s", root)
		}
	}
	return roots, odd
}

// errHashMismatch means that a block does not match its CID.
var errHashMismatch = errors.New("bytes do not match the CID")

// checkBlock verifies that data matches k, and that IPFS clients would accept the hash of k as secure. That requires a
// hash function on boxo's allowlist and a digest of at least 20 bytes.
func checkBlock(k cid.Cid, data []byte) error {
	if err := verifcid.ValidateCid(verifcid.DefaultAllowlist, k); err != nil && !isIdentity(k) {
		return fmt.Errorf("%s: %w", k, err)
	}
	if own, err := k.Prefix().Sum(data); err != nil || !own.Equals(k) {
		return fmt.Errorf("%s: %w", k, errHashMismatch)
	}
	return nil
}

// isIdentity reports whether k uses the identity hash. Such a CID contains its block, so it is neither indexed nor
// advertised.
func isIdentity(k cid.Cid) bool { return k.Prefix().MhType == multihash.IDENTITY }

// readSection reads one CAR section into buf, growing it if necessary, and returns the CID and the block. It does not
// verify the block.
func readSection(r *bufio.Reader, buf *[]byte) (cid.Cid, []byte, error) {
	length, err := varint.ReadUvarint(r)
	if err != nil {
		return cid.Undef, nil, err
	}
	if length > maxSection {
		return cid.Undef, nil, fmt.Errorf("a block of %d bytes exceeds the limit of %d", length, maxSection)
	}
	*buf = slices.Grow((*buf)[:0], int(length))[:length]
	if _, err := io.ReadFull(r, *buf); err != nil {
		return cid.Undef, nil, io.ErrUnexpectedEOF
	}
	n, k, err := cid.CidFromBytes(*buf)
	return k, (*buf)[n:], err
}

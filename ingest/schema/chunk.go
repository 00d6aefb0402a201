package schema

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

// ChunkDecoder decodes entry chunks. It reuses its buffers between chunks and does not allocate per multihash. It is
// not safe for concurrent use.
type ChunkDecoder struct {
	limits     Limits
	sha256Fits bool // the limits allow sha2-256 digests, so the fast paths can be used
	r          reader
	buf        []byte // decoded multihashes of a dag-json chunk
	chunk      Chunk
}

// Chunk is a decoded entry chunk. The Chunk and its multihashes are valid only until the decoder's next call to Decode.
// The multihashes of a dag-cbor chunk alias the decoded block, which must not be modified while they are in use.
type Chunk struct {
	// Next links to the next chunk. It is cid.Undef in the last chunk.
	Next cid.Cid
	// Skipped is the number of entries that were omitted because they are invalid multihashes or violate the limits.
	Skipped int

	buf   []byte // the buffer that holds the multihashes; Chunk.spans locates them
	spans []span
}

// span is an offset and a length within a buffer of at most MaxBlockBytes.
type span struct{ off, n uint32 }

// NewChunkDecoder returns a decoder that enforces the given limits.
func NewChunkDecoder(limits Limits) *ChunkDecoder {
	limits = limits.orDefault()
	return &ChunkDecoder{limits: limits, sha256Fits: limits.acceptsDigest(sha256.Size)}
}

// Len returns the number of multihashes.
func (c *Chunk) Len() int { return len(c.spans) }

// Multihash returns the multihash at index i, where 0 ≤ i < Len().
func (c *Chunk) Multihash(i int) multihash.Multihash {
	s := c.spans[i]
	return c.buf[s.off : s.off+s.n : s.off+s.n]
}

// All yields the multihashes in order.
func (c *Chunk) All() iter.Seq[multihash.Multihash] {
	return func(yield func(multihash.Multihash) bool) {
		for i := range c.spans {
			if !yield(c.Multihash(i)) {
				return
			}
		}
	}
}

// Decode decodes block, whose CID is c, and checks its size, hash and structure. It invalidates the previously returned
// Chunk, even if it fails.
//
// Errors match [ErrTooLarge], [ErrUnsupported], [ErrHashMismatch] or [ErrMalformed].
func (d *ChunkDecoder) Decode(c cid.Cid, block []byte) (*Chunk, error) {
	codec, err := openBlock(c, block, MaxBlockBytes)
	if err == nil {
		d.r = reader{codec: codec, b: block}
		err = d.read()
	}
	if err != nil {
		return nil, fmt.Errorf("decode entry chunk %s: %w", c, err)
	}
	return &d.chunk, nil
}

// read decodes the block into d.chunk.
func (d *ChunkDecoder) read() error {
	d.chunk = Chunk{buf: d.r.b, spans: d.chunk.spans[:0]}
	if d.r.codec == DagJSON {
		// Four base64 characters decode to three bytes. The slack is for the extra bytes that decode46 writes.
		if need := len(d.r.b)/4*3 + 64; cap(d.buf) < need {
			d.buf = make([]byte, need)
		}
		d.buf = d.buf[:cap(d.buf)]
		d.chunk.buf = d.buf
	}
	return d.r.finish(d.r.fields([]field{
		{"Entries", false, d.entries},
		{"Next", true, func() bool { return d.r.link(&d.chunk.Next) }},
	}))
}

// entries decodes the list of multihashes. Almost all multihashes are sha2-256, so cborRun and jsonRun provide fast
// paths that decode consecutive sha2-256 multihashes in a tight loop.
func (d *ChunkDecoder) entries() bool {
	r := &d.r
	if r.codec == DagJSON {
		return d.jsonEntries()
	}
	n, ok := r.cborValue(cborArray)
	if !ok {
		return r.fail("a list")
	}
	if n > uint64(d.limits.MaxEntries) {
		return r.tooMany(d.limits.MaxEntries)
	}
	for left := int(n); left > 0; left-- {
		left -= d.cborRun(left)
		if left == 0 {
			break
		}
		mh, ok := r.cborString(cborBytes)
		if !ok {
			return r.fail("bytes")
		}
		d.addEntry(r.pos-len(mh), len(mh))
	}
	return true
}

// cborRun decodes consecutive sha2-256 multihashes and returns their number. It stops at the first entry in another
// form, or at the given maximum number.
func (d *ChunkDecoder) cborRun(most int) (n int) {
	const (
		entryBytes = 2 + 34
		entryHead  = 0x20122258 // CBOR header 58 22 and multihash header 12 20, read as little-endian
	)
	b, pos, spans := d.r.b, d.r.pos, d.chunk.spans
	for d.sha256Fits && n < most && len(b)-pos >= entryBytes && binary.LittleEndian.Uint32(b[pos:]) == entryHead {
		spans = append(spans, span{uint32(pos + 2), 34})
		pos += entryBytes
		n++
	}
	d.r.pos, d.chunk.spans = pos, spans
	return n
}

func (d *ChunkDecoder) jsonEntries() bool {
	r := &d.r
	if !r.token('[') {
		return r.fail("a list")
	}
	few := func() bool {
		return len(d.chunk.spans)+d.chunk.Skipped <= d.limits.MaxEntries || r.tooMany(d.limits.MaxEntries)
	}
	out := 0 // bytes of d.buf used so far
	for few() {
		out = d.jsonRun(out)
		if r.token(']') {
			return few()
		}
		text, ok := r.base64()
		if !ok {
			return false
		}
		n, ok := r.decodeBase64(d.buf[out:], text)
		if !ok {
			return false
		}
		d.addEntry(out, n)
		out += n
		if !r.token(',') {
			return few() && r.expect(']')
		}
	}
	return false
}

// jsonEntryBytes is the length of a sha2-256 multihash in the usual dag-json form, including the trailing comma:
//
//	{"/":{"bytes":"EiDGOc…46 characters…"}},
const jsonEntryBytes = 15 + 46 + 4

// jsonRun decodes consecutive sha2-256 multihashes in the usual dag-json form (see jsonEntryBytes), and stops at the
// first entry in another form. It writes to d.buf at the given offset, and returns the new offset.
func (d *ChunkDecoder) jsonRun(out int) int {
	const open, end = `{"/":{"bytes":"`, `"}},`
	b, pos, buf, spans := d.r.b, d.r.pos, d.buf, d.chunk.spans
	for d.sha256Fits && len(b)-pos >= jsonEntryBytes && len(buf)-out >= 40 {
		e := (*[jsonEntryBytes]byte)(b[pos:])
		if string(e[:15]) != open || string(e[61:]) != end {
			break
		}
		dst := (*[40]byte)(buf[out:])
		if !decode46(dst, (*[46]byte)(e[15:])) || dst[0] != 0x12 || dst[1] != 0x20 {
			break
		}
		spans = append(spans, span{uint32(out), 34})
		pos += jsonEntryBytes
		out += 34
	}
	d.r.pos, d.chunk.spans = pos, spans
	return out
}

// addEntry adds the multihash at buf[off:off+n] to the chunk, or counts it as skipped if it is not acceptable.
func (d *ChunkDecoder) addEntry(off, n int) {
	if !d.limits.accepts(d.chunk.buf[off : off+n]) {
		d.chunk.Skipped++
		return
	}
	d.chunk.spans = append(d.chunk.spans, span{uint32(off), uint32(n)})
}

package schema

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-ipld-prime/datamodel"
	"github.com/ipld/go-ipld-prime/fluent/qp"
	"github.com/multiformats/go-multihash"
)

// EntryChunk is one node in a linked list of multihashes. Its IPLD schema is:
//
//	type EntryChunk struct {
//		Entries [Bytes]
//		Next    optional Link
//	}
//
// Source: the IPNI specification, Entries.
type EntryChunk struct {
	// Entries are complete multihashes, each consisting of code, length and digest.
	Entries []multihash.Multihash
	// Next links to the next chunk. It is cid.Undef in the last chunk.
	Next cid.Cid
}

// Limits restricts which entries are accepted. A zero MaxDigest or MaxEntries selects the value in [DefaultLimits].
type Limits struct {
	// MinDigest and MaxDigest are the allowed range of digest lengths, in bytes. A multihash outside the range is
	// skipped, like one that cannot be decoded.
	MinDigest, MaxDigest int
	// MaxEntries is the maximum number of entries in one chunk or HAMT node, including skipped ones. Exceeding it
	// results in ErrTooLarge.
	MaxEntries int
}

// DefaultLimits accepts digests of up to 128 bytes, the longest in the multicodec table. A longer identity multihash is
// effectively content rather than an identifier.
//
// It allows 262,144 entries per chunk. That is 16 times what publishers typically use, and more than the 233,016
// sha2-256 multihashes that fit in a dag-cbor chunk of MaxBlockBytes.
var DefaultLimits = Limits{MinDigest: 0, MaxDigest: 128, MaxEntries: 1 << 18}

func (l Limits) orDefault() Limits {
	l.MaxDigest = cmp.Or(l.MaxDigest, DefaultLimits.MaxDigest)
	l.MaxEntries = cmp.Or(l.MaxEntries, DefaultLimits.MaxEntries)
	return l
}

// acceptsDigest reports whether digests of n bytes are within the limits.
func (l Limits) acceptsDigest(n int) bool { return l.MinDigest <= n && n <= l.MaxDigest }

// accepts reports whether b is a single valid multihash within the limits.
func (l Limits) accepts(b []byte) bool {
	mh, err := multihash.Decode(b)
	return err == nil && l.acceptsDigest(mh.Length)
}

// DecodeEntryChunk decodes block, whose CID is c. It omits entries that are invalid multihashes or violate
// [DefaultLimits]. Unlike the result of a [ChunkDecoder], the result does not alias block.
//
// Errors match [ErrTooLarge], [ErrUnsupported], [ErrHashMismatch] or [ErrMalformed].
func DecodeEntryChunk(c cid.Cid, block []byte) (*EntryChunk, error) {
	chunk, err := NewChunkDecoder(DefaultLimits).Decode(c, block)
	if err != nil {
		return nil, err
	}
	e := &EntryChunk{Entries: make([]multihash.Multihash, 0, chunk.Len()), Next: chunk.Next}
	for mh := range chunk.All() {
		e.Entries = append(e.Entries, slices.Clone(mh))
	}
	return e, nil
}

// Encode returns the canonical encoding of the chunk. Use [LinkOf] to compute its CID.
func (e *EntryChunk) Encode(codec Codec) ([]byte, error) {
	b, err := encodeMap(codec, func(ma datamodel.MapAssembler) {
		qp.MapEntry(ma, "Entries", qp.List(int64(len(e.Entries)), func(la datamodel.ListAssembler) {
			for _, mh := range e.Entries {
				qp.ListEntry(la, qp.Bytes(mh))
			}
		}))
		if e.Next.Defined() {
			qp.MapEntry(ma, "Next", link(e.Next))
		}
	})
	if err != nil {
		return nil, fmt.Errorf("encode entry chunk: %w", err)
	}
	return b, nil
}

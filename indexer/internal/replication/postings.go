package replication

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/signpost-index/signpost/store"
)

// prefixBytes is the length of the part of a hash that is encoded as a difference.
const prefixBytes = 8

// encodePostings appends the encoding of a page to dst. A page is sorted by hash, so the differences between its hashes are short. Those
// between its IDs are short only within one segment.
//
//	page:    lowest ID (uvarint) | posting ...
//	posting: hash prefix minus that of the previous posting (uvarint) | rest of the hash | ID minus the lowest (uvarint)
func encodePostings(dst []byte, page []store.ItemPosting) []byte {
	if len(page) == 0 {
		return dst
	}
	lowest := uint64(math.MaxUint64)
	for _, p := range page {
		lowest = min(lowest, p.ID)
	}
	dst = binary.AppendUvarint(dst, lowest)
	var previous uint64
	for _, p := range page {
		prefix := binary.BigEndian.Uint64(p.Hash[:])
		dst = binary.AppendUvarint(dst, prefix-previous)
		dst = append(dst, p.Hash[prefixBytes:]...)
		dst = binary.AppendUvarint(dst, p.ID-lowest)
		previous = prefix
	}
	return dst
}

var errMalformedPostings = fmt.Errorf("the source has sent malformed postings: %w", store.ErrInvalid)

// decodePostings is the inverse of encodePostings. It appends to page.
func decodePostings(page []store.ItemPosting, b []byte) ([]store.ItemPosting, error) {
	const suffixBytes = len(store.Hash{}) - prefixBytes
	if len(b) == 0 {
		return page, nil
	}
	lowest, n := binary.Uvarint(b)
	if n <= 0 {
		return nil, errMalformedPostings
	}
	var prefix uint64
	for b = b[n:]; len(b) > 0; {
		difference, n := binary.Uvarint(b)
		if n <= 0 || len(b) < n+suffixBytes {
			return nil, errMalformedPostings
		}
		prefix += difference
		var hash store.Hash
		binary.BigEndian.PutUint64(hash[:], prefix)
		copy(hash[prefixBytes:], b[n:])
		b = b[n+suffixBytes:]

		offset, n := binary.Uvarint(b)
		if n <= 0 {
			return nil, errMalformedPostings
		}
		b = b[n:]
		page = append(page, store.ItemPosting{Hash: hash, ID: lowest + offset})
	}
	return page, nil
}

package postings

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unsafe"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/keyset"
)

// HashBits is the length of a Hash in bits.
const HashBits = 80

// Hash identifies a multihash in the index. It is the first 80 bits of the multihash's SipHash-2-4-128, keyed with the
// Secret. The key is necessary because digests in advertisements are never verified: if the index simply truncated the
// digests, an attacker could create collisions.
type Hash [HashBits / 8]byte

// Secret is the key of the hash function. Indexes with different secrets cannot read each other's data.
type Secret [16]byte

// HashOf returns the keyed hash of all bytes of mh. It does not allocate.
func (s *Secret) HashOf(mh multihash.Multihash) (h Hash) {
	a, b := keyset.Hash128(binary.LittleEndian.Uint64(s[:8]), binary.LittleEndian.Uint64(s[8:]), mh)
	binary.LittleEndian.PutUint64(h[:8], a)
	h[8], h[9] = byte(b), byte(b>>8)
	return h
}

// HashAll appends the hashes of mhs to dst.
func (s *Secret) HashAll(dst []Hash, mhs []multihash.Multihash) []Hash {
	from := len(dst)
	dst = slices.Grow(dst, len(mhs))[:from+len(mhs)]
	for i, mh := range mhs {
		dst[from+i] = s.HashOf(mh)
	}
	return dst
}

// HashBytes returns the concatenated bytes of hs. The result shares memory with hs.
func HashBytes(hs []Hash) []byte {
	if len(hs) == 0 {
		return nil
	}
	return unsafe.Slice(&hs[0][0], len(hs)*len(hs[0]))
}

// HashesOf is the inverse of HashBytes. It ignores an incomplete hash at the end.
func HashesOf(b []byte) []Hash {
	if len(b) < len(Hash{}) {
		return nil
	}
	return unsafe.Slice((*Hash)(b), len(b)/len(Hash{}))
}

// fingerprint returns a value that identifies the secret without revealing it.
func (s *Secret) fingerprint() uint64 {
	a, b := keyset.Hash128(binary.LittleEndian.Uint64(s[:8]), binary.LittleEndian.Uint64(s[8:]), []byte("signpost postings fingerprint"))
	return a ^ b
}

// top returns the first 16 bits of the hash. The low method returns the remaining 64 bits.
func (h *Hash) top() uint16 { return binary.BigEndian.Uint16(h[:2]) }
func (h *Hash) low() uint64 { return binary.BigEndian.Uint64(h[2:]) }

func (h Hash) compare(g Hash) int { return bytes.Compare(h[:], g[:]) }

// hashAt returns the smallest hash with the given 64-bit prefix.
func hashAt(prefix uint64) (h Hash) {
	binary.BigEndian.PutUint64(h[:8], prefix)
	return h
}

// hashOf assembles a hash from its first 16 bits and its remaining 64 bits.
func hashOf(top uint16, low uint64) (h Hash) {
	binary.BigEndian.PutUint16(h[:2], top)
	binary.BigEndian.PutUint64(h[2:], low)
	return h
}

// region returns the number of the region that contains h.
func (h *Hash) region() int { return int(h[0]) }

// Prefix returns the first 64 bits of the hash.
func (h *Hash) Prefix() uint64 { return binary.BigEndian.Uint64(h[:8]) }

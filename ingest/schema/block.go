package schema

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

const (
	// MaxBlockBytes is the maximum size of any block in a chain. The specification suggests 4 MB for an entry chunk. A
	// typical chunk of 16,384 sha2-256 multihashes takes 1.1 MB in dag-json.
	MaxBlockBytes = 8 << 20
	// MaxAdBytes is the maximum size of an advertisement block. An advertisement with the largest allowed metadata and
	// a few addresses takes about 3 KB, and each extended provider adds up to about 2 KB.
	MaxAdBytes = 1 << 20
)

// Codec is the multicodec code of a block's encoding, as it appears in the block's CID.
type Codec uint64

// The codecs that chains may use.
const (
	DagJSON Codec = cid.DagJSON
	DagCBOR Codec = cid.DagCBOR
)

// String returns the multicodec name of the codec.
func (c Codec) String() string {
	switch c {
	case DagJSON:
		return "dag-json"
	case DagCBOR:
		return "dag-cbor"
	}
	return fmt.Sprintf("codec 0x%x", uint64(c))
}

// NoEntries is the Entries link of an advertisement that has no entries. It is a CIDv1 with the raw codec and the
// sha2-256 hash of empty input, truncated to 16 bytes. To detect it, compare the entire CID. It must never be fetched.
// Source: the IPNI specification, Entries.
var NoEntries = cid.NewCidV1(cid.Raw, multihash.Multihash("\x12\x10\xe3\xb0\xc4\x42\x98\xfc\x1c\x14\x9a\xfb\xf4\xc8\x99\x6f\xb9\x24"))

// LinkOf returns the CID of a block: a CIDv1 with the given codec and a sha2-256 hash.
func LinkOf(codec Codec, block []byte) cid.Cid {
	return cid.NewCidV1(uint64(codec), sha256Multihash(block))
}

// CheckBlock verifies that block matches c, and returns [ErrHashMismatch] if it does not.
//
// The hash of c must be a full-length cryptographic hash, a sha2-256 hash truncated to 16 bytes as in old chains, or
// the identity hash (see [Inlined]). Otherwise CheckBlock returns [ErrUnsupported].
func CheckBlock(c cid.Cid, block []byte) error {
	if own, ok := Inlined(c); ok {
		if !bytes.Equal(own, block) {
			return fmt.Errorf("%w: %s", ErrHashMismatch, c)
		}
		return nil
	}
	hash, err := linkHash(c)
	if err != nil {
		return err
	}
	sum, err := multihash.Sum(block, hash.Code, hash.Length)
	if err != nil {
		return fmt.Errorf("%w: %s: %v", ErrUnsupported, c, err)
	}
	if !bytes.Equal(sum, c.Hash()) {
		return fmt.Errorf("%w: %s", ErrHashMismatch, c)
	}
	return nil
}

// Inlined returns the block that is embedded in c if c uses the identity hash. Such a block does not need to be
// fetched.
func Inlined(c cid.Cid) (block []byte, ok bool) {
	if !c.Defined() || c.ByteLen() > maxLinkBytes || c.Prefix().MhType != multihash.IDENTITY {
		return nil, false
	}
	dm, err := multihash.Decode(c.Hash())
	if err != nil {
		return nil, false
	}
	return dm.Digest, true
}

// linkHash returns the decoded multihash of c, or ErrUnsupported if the hash is too weak to verify a block. The only
// truncated digest that is accepted is sha2-256 cut to 16 bytes.
func linkHash(c cid.Cid) (*multihash.DecodedMultihash, error) {
	if !c.Defined() {
		return nil, fmt.Errorf("%w: undefined CID", ErrUnsupported)
	}
	dm, err := multihash.Decode(c.Hash())
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %v", ErrUnsupported, c, err)
	}
	if !slices.Contains(strongHashes, dm.Code) || dm.Length != multihash.DefaultLengths[dm.Code] && !isTruncatedSHA256(dm) {
		return nil, fmt.Errorf("%w: %s: hash function 0x%x with %d digest bytes", ErrUnsupported, c, dm.Code, dm.Length)
	}
	return dm, nil
}

// isTruncatedSHA256 reports whether dm is a sha2-256 hash truncated to 16 bytes. Chains published before May 2022 use
// such links. Source: https://github.com/ipni/storetheindex/pull/450
func isTruncatedSHA256(dm *multihash.DecodedMultihash) bool {
	return dm.Code == multihash.SHA2_256 && dm.Length == sha256.Size/2
}

// strongHashes lists the hash functions that are accepted in the links of a chain.
var strongHashes = []uint64{
	multihash.SHA2_256, multihash.SHA2_512, multihash.SHA3_256, multihash.SHA3_384, multihash.SHA3_512,
	multihash.KECCAK_256, multihash.KECCAK_512, multihash.BLAKE3, blake2b256, multihash.BLAKE2B_MAX, multihash.BLAKE2S_MAX,
}

// blake2b256 is the code of BLAKE2b with a 32-byte digest. Package multihash defines constants only for the smallest
// and largest digest sizes.
const blake2b256 = multihash.BLAKE2B_MIN + 31

// sha256Multihash returns the sha2-256 multihash of b: the bytes 0x12 0x20, followed by the 32-byte digest.
func sha256Multihash(b []byte) multihash.Multihash {
	sum := sha256.Sum256(b)
	return append(multihash.Multihash{multihash.SHA2_256, sha256.Size}, sum[:]...)
}

// codecOf returns the codec of c, or ErrUnsupported if it is neither dag-json nor dag-cbor.
func codecOf(c cid.Cid) (Codec, error) {
	if !c.Defined() {
		return 0, fmt.Errorf("%w: undefined CID", ErrUnsupported)
	}
	codec := Codec(c.Type())
	if codec != DagJSON && codec != DagCBOR {
		return 0, fmt.Errorf("%w: %s: %s", ErrUnsupported, c, codec)
	}
	return codec, nil
}

// openBlock checks the size, codec and hash of a block before it is decoded, and returns the codec.
func openBlock(c cid.Cid, block []byte, maxBytes int) (Codec, error) {
	if len(block) > maxBytes {
		return 0, fmt.Errorf("%w: %s: %d bytes, limit %d", ErrTooLarge, c, len(block), maxBytes)
	}
	codec, err := codecOf(c)
	if err != nil {
		return 0, err
	}
	return codec, CheckBlock(c, block)
}

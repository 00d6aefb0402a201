package schema

import (
	"fmt"

	"github.com/ipfs/go-cid"
)

// Kind is the apparent type of a block, as determined by [Classify].
type Kind int

const (
	// KindUnknown is any value other than a map.
	KindUnknown Kind = iota
	// KindAdvertisement is a map with the key "Signature".
	KindAdvertisement
	// KindHAMT is a map with the key "hamt".
	KindHAMT
	// KindEntryChunk is any other map.
	KindEntryChunk
)

// String returns the name of the kind.
func (k Kind) String() string {
	switch k {
	case KindAdvertisement:
		return "advertisement"
	case KindHAMT:
		return "HAMT"
	case KindEntryChunk:
		return "entry chunk"
	}
	return "unknown"
}

// Classify inspects the top-level keys of block, whose CID is c, to determine which decoder to use. It does not verify
// the hash, and the block may still fail to decode as that kind.
//
// Errors match [ErrUnsupported] for an unknown codec, [ErrMalformed] or [ErrTooLarge].
func Classify(c cid.Cid, block []byte) (Kind, error) {
	if len(block) > MaxBlockBytes {
		return KindUnknown, fmt.Errorf("classify %s: %w: %d bytes, limit %d", c, ErrTooLarge, len(block), MaxBlockBytes)
	}
	codec, err := codecOf(c)
	if err != nil {
		return KindUnknown, fmt.Errorf("classify: %w", err)
	}
	kind, r := KindUnknown, reader{codec: codec, b: block}
	if r.nextIs('{', cborMap) {
		kind = KindEntryChunk
		err = r.finish(r.keys(func(key []byte) bool {
			switch string(key) {
			case "Signature":
				kind = KindAdvertisement
			case "hamt":
				kind = KindHAMT
			}
			return r.skip(maxDepth)
		}))
	} else {
		err = r.finish(r.skip(maxDepth))
	}
	if err != nil {
		return KindUnknown, fmt.Errorf("classify %s: %w", c, err)
	}
	return kind, nil
}

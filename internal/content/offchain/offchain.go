// Package offchain lets an off-chain part that is no range of a chain, such as an import, be requested and stored like one.
package offchain

import (
	"encoding/hex"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

// Name identifies an off-chain part. The zero Name means that the part has none yet.
type Name = [16]byte

// UnservedPrefix starts the names of the parts that consist of advertisements which another indexer could not fetch.
const UnservedPrefix = "gone"

// endPrefix starts the binary form of each result of End.
var endPrefix = strings.TrimSuffix(End(Name{}).KeyString(), string(make([]byte, len(Name{}))))

// End returns the CID at which the range of a part ends. No publisher serves such a CID.
func End(name Name) cid.Cid {
	hash, _ := multihash.Encode(append([]byte("part:"), name[:]...), multihash.IDENTITY) // Encode never returns an error
	return cid.NewCidV1(cid.DagJSON, hash)
}

// NameOf is the inverse of [End]. ok is false for all other CIDs.
func NameOf(ad cid.Cid) (name Name, ok bool) {
	rest, ok := strings.CutPrefix(ad.KeyString(), endPrefix)
	copy(name[:], rest)
	return name, ok
}

// Parse returns a name from its reported form, or the zero Name if that is invalid.
func Parse(text string) (name Name) {
	if decoded, err := hex.DecodeString(text); err == nil && len(decoded) == len(name) {
		name = Name(decoded)
	}
	return name
}

// IsUnserved reports whether a name starts with UnservedPrefix.
func IsUnserved(name Name) bool { return string(name[:len(UnservedPrefix)]) == UnservedPrefix }

package branch

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
)

// An indexer that imported a chain knows only the advertisement at which the import ended. If the
// publisher is gone, no other indexer can ever reach that advertisement by following the chain. It can
// only copy the content, as an off-chain part. The first half of that part's name is therefore derived
// from the advertisement, which shows that an indexer with the part has everything up to there.

// endBytes is the length of the prefix of a name that identifies the advertisement.
const endBytes = 8

// NamePart returns a new name for everything that one indexer has of a chain up to the advertisement
// end. Names are unique, because two imports that end at the same advertisement can differ.
func NamePart(end cid.Cid) (name [16]byte) {
	copy(name[:], endPrefix(end.String()))
	rand.Read(name[endBytes:])
	return name
}

func endPrefix(ad string) []byte {
	sum := sha256.Sum256([]byte(ad))
	return sum[:endBytes]
}

// copiedIn reports whether one of the parts, which are names in hexadecimal, ends at e.
func (e End) copiedIn(parts []string) bool {
	if len(parts) == 0 {
		return false
	}
	prefix := hex.EncodeToString(endPrefix(e.Ad))
	return slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(part, prefix) })
}

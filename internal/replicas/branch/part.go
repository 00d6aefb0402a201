package branch

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
)

// An indexer that imported a chain knows only the advertisement at which the import ended. If the publisher is gone,
// other indexers cannot reach that advertisement by syncing the chain. They can only copy the imported content as a
// whole.
//
// Each import has a name, which is copied with its content. The first half of the name is derived from the import's last advertisement,
// so the name shows where the import ends. An indexer that reports the name has all content up to that advertisement.

// endBytes is the length of the prefix of an import's name that is derived from the import's last advertisement.
const endBytes = 8

// NamePart returns a new name for one indexer's imported content of a chain, up to and including the given
// advertisement. Each call returns a different name, because two imports that end at the same advertisement can have
// different content.
func NamePart(end cid.Cid) (name [16]byte) {
	copy(name[:], endPrefix(end.String()))
	rand.Read(name[endBytes:])
	return name
}

func endPrefix(ad string) []byte {
	sum := sha256.Sum256([]byte(ad))
	return sum[:endBytes]
}

// endsImport reports whether e.Ad is the last advertisement of one of the given imports. Each import is identified by a
// name from NamePart, in hexadecimal.
func (e End) endsImport(parts []string) bool {
	if len(parts) == 0 {
		return false
	}
	prefix := hex.EncodeToString(endPrefix(e.Ad))
	return slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(part, prefix) })
}

package branch

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
)

// An indexer that imported a chain knows only the advertisement at which the import ended. If the publisher is gone, no
// other indexer can reach that advertisement by syncing the chain. Another indexer can only copy the imported content,
// as a named unit (an off-chain part). The first half of the name is derived from the advertisement. The name thus
// shows that an indexer with this part has all content up to that advertisement.

// endBytes is the number of leading bytes in the name of imported content that identify the import's last
// advertisement.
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

package harness

import (
	"github.com/ipfs/go-cid"
)

// Archive stores millions of blocks in a few large allocations, which the garbage collector does not have to scan. A nil archive
// is empty.
type Archive struct {
	pieces [][]byte
	At     map[[16]byte]Span
}

// Span locates a block in an Archive.
type Span struct{ piece, from, to uint32 }

// archivePiece is the size of each allocation. It is much larger than any block.
const archivePiece = 64 << 20

// archiveKey returns a short key for a base32 CID: its last 16 characters, which are part of the digest.
func archiveKey(resource string) (key [16]byte) {
	copy(key[:], resource[len(resource)-len(key):])
	return key
}

// Put adds a block.
func (a *Archive) Put(link cid.Cid, b []byte) {
	if n := len(a.pieces); n == 0 || len(a.pieces[n-1])+len(b) > archivePiece {
		a.pieces = append(a.pieces, make([]byte, 0, archivePiece))
	}
	n := len(a.pieces) - 1
	from := len(a.pieces[n])
	a.pieces[n] = append(a.pieces[n], b...)
	a.At[archiveKey(link.String())] = Span{uint32(n), uint32(from), uint32(from + len(b))}
}

func (a *Archive) get(resource string) ([]byte, bool) {
	if a == nil || len(resource) < 16 {
		return nil, false
	}
	s, ok := a.At[archiveKey(resource)]
	if !ok {
		return nil, false
	}
	return a.pieces[s.piece][s.from:s.to], true
}

package rows

import "github.com/ipfs/go-cid"

// Position orders the checkpoints of a publisher's chain within one store; 0 means none. Each new checkpoint has a higher position than
// the preceding one. In formats 8 to 10, every advertisement had a position, and positions increased along the chain, with gaps.
type Position uint64

// MaxPosition is the highest valid position.
const MaxPosition Position = 1<<63 - 1

// AdRef identifies an advertisement, its predecessor and its position. Prev is undefined for the first ad of a chain, and if it is
// unknown.
type AdRef struct {
	Ad, Prev cid.Cid
	Pos      Position
}

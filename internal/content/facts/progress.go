package facts

import (
	"time"

	"github.com/ipfs/go-cid"
)

// Progress is how far the reader has come in a chain. It is not part of the log, but travels with its newest entries, so that all members
// report the same, and another owner can continue from there.
type Progress struct {
	Newest cid.Cid // the newest head that the publisher has served
	// Checkpoint is the newest advertisement such that it and all older ones are done.
	Checkpoint     cid.Cid
	CheckpointTime time.Time
	// Height is the number of advertisements up to Checkpoint, and InheritedHeight the part of them that no walk has read.
	Height, InheritedHeight uint64
	Forks                   uint64 // grows whenever the publisher may have abandoned a branch
	NeedsHead               bool   // the log has no walk from Newest
	IsPartial               bool   // walks end before the start of the chain
}

// Equal reports whether p and q are the same, apart from CheckpointTime and Forks, which can differ between members for ever.
func (p Progress) Equal(q Progress) bool {
	p.Forks, q.Forks = 0, 0
	p.CheckpointTime, q.CheckpointTime = time.Time{}, time.Time{}
	return p == q
}

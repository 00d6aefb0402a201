package exchange

import (
	"github.com/ipfs/go-cid"
)

// QueuedAd has the fields of store.AdRef.
type QueuedAd struct {
	Ad, Prev cid.Cid
	Pos      uint64
}

// ContextHash identifies a provider and a context ID.
type ContextHash [16]byte

// ReprocessingGap is an advertisement that a reprocessing walk needs, but cannot load.
type ReprocessingGap struct {
	Ad      cid.Cid
	Reason  string
	Request uint64 // the Revisit.Number of the walk
}

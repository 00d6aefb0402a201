package exchange

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// ContentAd has the position of an advertisement, and the context to which it adds multihashes.
type ContentAd struct {
	Pos       uint64
	Provider  peer.ID
	ContextID []byte
}

// WalkBatch describes the advertisements that a walk has read since its last batch.
type WalkBatch struct {
	Publisher peer.ID
	Ads       []WalkedAd // newest first
	// PreviousPos is the position of the walk's stored cursor, or 0 for a new walk.
	PreviousPos uint64
	// Cursor is the point at which the walk resumes, or nil if it has finished.
	Cursor *WalkCursor
	// Check is called at the start of the transaction, while the store cannot recover from a failure. If it returns an error, nothing is
	// stored. It must not block, or use the store.
	Check func() error
}

// WalkedAd is an advertisement with its position in the chain.
type WalkedAd struct {
	Ad, Prev cid.Cid
	Pos      uint64
	Removal  *Removal // nil unless the advertisement is a verified removal
}

// Removal has the fields of an advertisement that removes a context.
type Removal struct {
	Provider  peer.ID
	ContextID []byte
	Addrs     []string // the provider's addresses
}

// WalkCursor has the fields of a store.Scan that locate an unfinished walk.
type WalkCursor struct {
	Next  cid.Cid
	Pos   uint64
	Depth int
}

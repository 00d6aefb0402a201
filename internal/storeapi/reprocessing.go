package storeapi

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Reprocessing keeps the temporary state of reprocessing walks, of which each publisher has at most one. None of that state survives a
// restart, because the walk then starts again.
type Reprocessing interface {
	// Queue is like store.Store.AddAgain, but does nothing if the publisher's request no longer has the given Revisit.Number. The walk
	// must then start again, because the store may have forgotten removals that are newer than the start of the walk.
	Queue(publisher peer.ID, request uint64, ads []QueuedAd, setPending bool) error

	// AddRemoved adds contexts to the set of removals that a publisher's walk has passed. The set is stored on disk, and may lose
	// elements when the store recovers from a failure.
	AddRemoved(publisher peer.ID, contexts []ContextHash) error
	// HasRemoved reports whether that set contains a context.
	HasRemoved(publisher peer.ID, context ContextHash) (bool, error)
	// ClearRemoved empties that set.
	ClearRemoved(publisher peer.ID) error

	// IsOrphaned reports whether the outcome of an advertisement was recorded for another publisher, which has since been released.
	// The store then has no state for the advertisement, even if it has also processed it in this publisher's chain.
	IsOrphaned(publisher peer.ID, ad cid.Cid) (bool, error)

	// PrecededBeforeReset reports whether the store had found an advertisement to precede a later one, before it reset the publisher's
	// progress. The result is false if it has processed either of them since.
	PrecededBeforeReset(publisher peer.ID, ad, later cid.Cid) (bool, error)

	// SetGap records why a publisher's walk cannot continue. The zero value means that it can.
	SetGap(publisher peer.ID, gap ReprocessingGap)
	// Gap returns the last argument of SetGap. It returns the zero value if that walk's request has since ended or changed.
	Gap(publisher peer.ID) ReprocessingGap
}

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

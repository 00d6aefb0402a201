// Package storeapi defines what a store offers to Signpost's own components, beyond the public API of package store.
//
// Each store.Store wraps one [Handle], which [Of] returns:
//
//	loader, err := storeapi.Of(st).Bulk.Loader("import")
//
// The packages below store/internal implement the interfaces.
package storeapi

import (
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/content/skimmed"
)

// Handle is the internal API of one open store. store.Open sets all fields, which stay valid when the store recovers from a disk
// failure. It is safe for concurrent use.
type Handle struct {
	Lookups      Lookups
	Inventory    Inventory
	Walks        Walks
	Reprocessing Reprocessing
	Bulk         Bulk
	Merger       Merger
	Damage       Damage
	Changes      *changetrack.Log
	Rejections   *rejected.Tally
	Skimmed      *skimmed.Tracker
	// LastViolation returns the latest violation since the store was opened, or nil.
	LastViolation func() *Violation
	// FindFork is set by an indexer, for its ingester. It is nil otherwise.
	FindFork atomic.Pointer[ForkFinder]
	// PausesChains is set like FindFork. While it returns true, the ingester only skims the chains of the publishers whose content the
	// store does not accept, as if the quota were full.
	PausesChains atomic.Pointer[func() bool]
}

// Violation describes a transaction that has broken an invariant of a publisher's ranges or progress, or would have.
type Violation struct {
	Err  error
	Time time.Time
}

// Wrapper holds a Handle. It has no exported fields or methods, so a type that embeds it does not offer the Handle to other modules.
type Wrapper struct{ h *Handle }

// Wrap returns a Wrapper that holds h.
func Wrap(h *Handle) Wrapper { return Wrapper{h} }

func (w Wrapper) handle() *Handle { return w.h }

// Wrapping is implemented by *store.Store, which embeds a [Wrapper].
type Wrapping interface{ handle() *Handle }

// Of returns the Handle that a store wraps.
func Of(s Wrapping) *Handle { return s.handle() }

// Package inventory implements [Store], which reconciles the content of a store with the publishers that are assigned to the store.
//
// The invariant is that the store has a role, owner or holder, for the publisher of every record. They can diverge in two ways:
//
//  1. Content arrives for a publisher that has no role. This happens in an import, through a relay, or while the
//     indexer runs standalone. Adopt creates the roles (adopt.go).
//  2. Content cannot be adopted, because a relay still writes it or an operator has unassigned its publisher. The
//     Unassigned method reports such content, so that the pool keeps the indexer (unassigned.go).
//
// Once neither a role nor content is left of a publisher, Purge deletes its other rows (departed.go).
package inventory

import (
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store finds and fixes content whose publisher is not assigned to the store. The assigner knows only about assigned publishers, so that
// content is never replicated and receives no removals. A Store is safe for concurrent use.
type Store struct {
	s      *state.State
	reader *reconcile.Reader
}

// New returns the inventory of a reader's store.
func New(reader *reconcile.Reader) Store { return Store{reader.Logs.State(), reader} }

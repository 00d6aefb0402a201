// Package inventory implements [Store], which reconciles the records in a store with the publishers that are
// assigned to the store.
//
// The invariant is that the store has a role, owner or former owner, for the publisher of every record. Records and
// roles can diverge in three ways:
//
//  1. Content arrives for a publisher that has no role. This happens in an import, through a relay, or while the
//     indexer runs standalone. Adopt creates the roles (adopt.go).
//  2. A role ends while records remain, because the provider also has records of other publishers.
//     SweepReleased deletes them (sweep.go).
//  3. Content cannot be adopted, because a relay still writes it or an operator has unassigned its publisher. The
//     Unassigned method reports such content, so that the pool keeps the indexer (unassigned.go).
//
// Once neither a role nor content is left of a publisher, Purge deletes its other rows (departed.go).
package inventory

import (
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store finds and fixes records whose publisher is not assigned to the store. The assigner knows only about
// assigned publishers, so these records are never replicated and receive no removals. An Inventory is safe for
// concurrent use.
type Store struct{ s *state.State }

// On returns the inventory of a store.
func On(s *state.State) Store { return Store{s} }

// Package inventory implements [storeapi.Inventory], which reconciles the records in a store with the publishers that are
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
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements storeapi.Inventory.
type Store struct{ s *state.State }

// On returns the inventory of a store.
func On(s *state.State) storeapi.Inventory { return Store{s} }

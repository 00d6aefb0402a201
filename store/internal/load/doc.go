// Package load implements [storeapi.Bulk]. It imports records and postings in bulk (load.go, fill.go), and exports
// them to another store (give.go, part.go, section.go, measure.go).
package load

import (
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements storeapi.Bulk.
type Store struct {
	roles.Fills
	s *state.State
}

// On returns the bulk interface of a store.
func On(s *state.State) storeapi.Bulk { return Store{roles.FillsOn(s), s} }

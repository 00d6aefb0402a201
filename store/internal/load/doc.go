// Package load implements [Store]. It imports records and postings in bulk (load.go, fill.go), and exports
// them to another store (give.go, part.go, section.go, measure.go).
package load

import (
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store exports and loads a store's content, without replaying the advertisements that created it. It is safe for concurrent use.
// Positions are [Position] values.
//
// Several methods deal with off-chain content. This is content that can no longer be fetched from the publisher's chain,
// such as that of an abandoned branch. The fields of [ChainPart] call it "left", because their names are part of the wire format.
type Store struct {
	roles.Fills
	s *state.State
}

// On returns the bulk interface of a store.
func On(s *state.State) Store { return Store{roles.FillsOn(s), s} }

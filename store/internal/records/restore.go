package records

import (
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file translates between the record IDs in postings, which are local to a store, and names that all stores share.

// OwnerOf returns the publisher, provider and context ID of the postings that have the given ID. live is false if lookups do not
// return them.
func OwnerOf(s *state.State, r engine.Reader, id uint64) (owner exchange.RecordHashes, live bool, err error) {
	recID, rec, known, err := resolveID(r, id)
	if err != nil || !known || !rec.Held() || (*s.Peers.Removed.Load())[rec.Provider] {
		return owner, false, err
	}
	owner.ContextID = rec.ContextID
	if owner.Provider, err = s.Peers.Name(r, rec.Provider); err != nil {
		return owner, false, err
	}
	err = Generations(r, recID, rec, func(gen rows.Generation) (err error) {
		if gen.ID == id {
			owner.Publisher, err = s.Peers.Name(r, gen.Publisher)
		}
		return err
	})
	return owner, owner.Publisher != "" && err == nil, err
}

// GenerationID returns the ID of the newest generation that the publisher started in a record at or below a position. It returns 0
// if there is none.
func GenerationID(t *state.Tx, owner exchange.RecordHashes, bound rows.Position) (uint64, error) {
	if bound == 0 || rows.CheckPeer("provider", owner.Provider) != nil || len(owner.ContextID) > rows.MaxContextIDBytes {
		return 0, nil
	}
	publisher, err := t.Number(owner.Publisher)
	if err != nil || publisher == 0 {
		return 0, err
	}
	recID, rec, err := Record(t, owner.Provider, owner.ContextID)
	if err != nil || recID == 0 {
		return 0, err
	}
	gen, _, err := GenerationAt(t, recID, rec, publisher, bound)
	return gen.ID, err
}

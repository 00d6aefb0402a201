package store

import (
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// Begin returns a writer for an ad. It writes nothing and does not retain the slices in ad. It returns
// ErrInvalid if the ad's publisher, CIDs or position are invalid. Provider, ContextID and Metadata are
// validated later, when Put or Commit uses them.
func (s *Store) Begin(ad Ad) (*AdWriter, error) { return apply.Begin(s.state, ad) }

// Turn is a worker's permission to use a CPU while lookups are being served.
type Turn = postings.Turn

// Turn returns a Turn for a new worker. A worker that decodes and puts a lot of content should call Turn.Take before
// each unit of work, so that CPUs remain available for lookups.
func (s *Store) Turn() Turn {
	if s.state.Enter() != nil {
		return Turn{}
	}
	defer s.state.Exit()
	return s.state.Index.Turn()
}

// Relay stores part of another indexer's index. It adds multihashes to the record of (provider, contextID) and
// replaces the record's metadata. If mhs is empty, it only updates the metadata of an existing record. Relay is
// idempotent.
//
// Relayed records are separate from records created by ads. They do not affect the order of ads, progress marks
// or roles, and do not add the provider to the registry.
//
// The change is visible immediately, and is durable once WaitDurable returns nil for the returned Seq. Relay
// returns ErrInvalid for invalid arguments. It returns ErrFrozen or ErrNoSpace only if mhs is not empty.
func (s *Store) Relay(provider peer.ID, contextID, metadata []byte, mhs []multihash.Multihash) (Seq, error) {
	return apply.Relay(s.state, provider, contextID, metadata, mhs)
}

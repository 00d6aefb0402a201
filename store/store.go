package store

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/postings"
)

// Store is an open data directory. It is safe for concurrent use. In addition to the methods listed here, it
// has the methods of [engine.Store], [records.Store], [chains.Store] and [roles.Store].
type Store struct {
	engineMethods
	recordMethods
	chainMethods
	roleMethods
	state *state.State
}

type (
	engineMethods = engine.Store
	recordMethods = records.Store
	chainMethods  = chains.Store
	roleMethods   = roles.Store
)

// Open opens the store in cfg.Dir, creating it if necessary. If Open returns ErrNewerFormat, ErrOldFormat,
// ErrInUse or ErrCorrupt, the stored content is unchanged, although a lock file may have been created.
func Open(cfg Config) (*Store, error) {
	s, err := open.Store(cfg.internal())
	if err != nil {
		return nil, err
	}
	if err := roles.FetchLacking(s); err != nil && !errors.Is(err, ErrFailed) {
		return nil, errors.Join(err, s.Close())
	}
	return &Store{s.Store, *records.On(s), *chains.On(s), *roles.On(s), s}, nil
}

func init() {
	bulk.Of = func(s any) bulk.Store { return load.On(s.(*Store).state) }
	bulk.NewLookups = func(s any) any { return bulk.Lookups[Value](records.NewLookups(s.(*Store).state)) }
	bulk.InventoryOf = func(s any) bulk.Inventory { return inventory.On(s.(*Store).state) }
}

// Begin returns a writer for an ad. It writes nothing and does not retain the slices in ad. It returns
// ErrInvalid if the ad's publisher, CIDs or position are invalid. Provider, ContextID and Metadata are
// validated later, when Put or Commit uses them.
func (s *Store) Begin(ad Ad) (*AdWriter, error) { return apply.Begin(s.state, ad) }

// Turn is a worker's permission to use a CPU while lookups are being served.
type Turn = postings.Turn

// Turn returns a Turn for a new worker. A worker that decodes and puts a lot of content should take its turn
// before each unit of work, so that CPUs remain available for lookups.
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

// Close makes all commits durable and closes the store. It waits for calls in progress; later calls return
// ErrClosed. Close may be called more than once.
func (s *Store) Close() error { return s.state.Close() }

// Probe checks that the store and its disk accept writes. It writes, reads and deletes a row, and then syncs
// the log.
func (s *Store) Probe() error { return s.state.Probe() }

// Changes returns a counter that callers can use to validate cached reads. Every modification, other than
// adding postings, changes the counter before the modifying method returns. Data read after a call to Changes
// remains valid for as long as Changes returns the same value.
func (s *Store) Changes() uint64 { return s.state.Changes.Load() }

// CheckFormat returns ErrNewerFormat or ErrOldFormat if Open does not support the given format number.
func CheckFormat(number int) error { return engine.CheckFormat(number) }

// SecretID returns a fingerprint that identifies an index secret without revealing it.
func SecretID(secret []byte) string { return engine.SecretID(secret) }

// OffHeapBytes returns how much of a Config.MemoryBytes budget is allocated outside the Go heap. A process
// needs this value to compute its limit for runtime/debug.SetMemoryLimit.
func OffHeapBytes(memoryBytes int64) int64 { return engine.OffHeapBytes(memoryBytes) }

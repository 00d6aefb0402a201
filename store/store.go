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

// Store is an open data directory. It is safe for concurrent use. Besides the methods here it has
// those of [engine.Store], [records.Store], [chains.Store] and [roles.Store].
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

// Open opens the store in cfg.Dir, and makes it if there is none. After ErrNewerFormat,
// ErrOldFormat, ErrInUse or ErrCorrupt the directory is as it was, except for the lock file.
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
	bulk.InventoryOf = func(s any) bulk.Inventory { return inventory.On(s.(*Store).state) }
}

// Begin starts writing an ad. It writes nothing yet, and does not keep the slices of
// ad. ErrInvalid: no ad can be like that. Put and Commit judge Provider, ContextID and
// Metadata, when they use them.
func (s *Store) Begin(ad Ad) (*AdWriter, error) { return apply.Begin(s.state, ad) }

// Turn is a worker's permission to use a processor while lookups come.
type Turn = postings.Turn

// Turn returns the Turn of a new worker. A worker that decodes and puts much content takes it
// before each piece, so that lookups find a free processor.
func (s *Store) Turn() Turn {
	if s.state.Enter() != nil {
		return Turn{}
	}
	defer s.state.Exit()
	return s.state.Index.Turn()
}

// Relay stores a part of the index of another indexer: multihashes under a context ID of a
// provider, and the metadata of all of them. Such records are apart from those of ads, whose
// order, marks and roles they do not touch. No registry entry is made. Without multihashes
// only the metadata of a record that is there changes. Repeating a call changes nothing. The
// result is visible at once, and durable when WaitDurable of its number returns nil.
// ErrFrozen and ErrNoSpace, of calls with multihashes only; ErrInvalid.
func (s *Store) Relay(provider peer.ID, contextID, metadata []byte, mhs []multihash.Multihash) (Seq, error) {
	return apply.Relay(s.state, provider, contextID, metadata, mhs)
}

// Close makes everything durable and closes the store. Methods that are under way end first;
// later ones give ErrClosed. Closing twice is fine.
func (s *Store) Close() error { return s.state.Close() }

// Probe writes, reads and removes a row and makes that durable. nil: the store takes changes,
// and its disk keeps them.
func (s *Store) Probe() error { return s.state.Probe() }

// Changes returns a number that changes with everything but postings, before the method that
// made the change returns. As long as Changes returns the same number, what was read after it
// still holds.
func (s *Store) Changes() uint64 { return s.state.Changes.Load() }

// CheckFormat refuses the number of a format that Open does not take: ErrNewerFormat,
// ErrOldFormat.
func CheckFormat(number int) error { return engine.CheckFormat(number) }

// SecretID tells one index secret from another without saying what it is.
func SecretID(secret []byte) string { return engine.SecretID(secret) }

// OffHeapBytes is how much of Config.MemoryBytes is used outside of Go's heap, for a
// process that limits its heap (runtime/debug.SetMemoryLimit).
func OffHeapBytes(memoryBytes int64) int64 { return engine.OffHeapBytes(memoryBytes) }

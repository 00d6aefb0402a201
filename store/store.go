package store

import (
	"errors"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/bridge"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/merge"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Config specifies the location of a store and the resources that it may use.
type Config = engine.Config

// Store is an open data directory. It is safe for concurrent use. The package documentation lists its methods by subject.
//
// It consists of layers that share one state. The methods of the four basic layers are promoted, and the others are reached through
// their fields. All of them stay valid when the store recovers from a disk failure.
type Store struct {
	engineLayer
	*recordsLayer
	*chainsLayer
	*rolesLayer

	Lookups      *Lookups
	Inventory    Inventory
	Walks        apply.Walks
	Reprocessing *Reprocessing
	Bulk         Bulk
	Merger       Merger
	Damage       integrity.Store
	ChangeLog    *changetrack.Log
	Rejections   *rejected.Tally
	Skimmed      *skimmed.Tracker
	// LastViolation returns the latest violation of an invariant since the store was opened, or nil.
	LastViolation func() *Violation

	// FindFork is set by an indexer, for its ingester. It is nil otherwise.
	FindFork atomic.Pointer[ForkFinder]
	// PausesChains is set like FindFork. While it returns true, the ingester only skims the chains of the publishers whose content the
	// store does not accept, as if the quota were full.
	PausesChains atomic.Pointer[func() bool]

	// These fields are nil unless the store keeps a log of facts for each publisher; see segments.go, pool.go and migration.go.
	Reader    *Reader
	Stream    *Stream
	Copies    *Copies
	Migration *Migration

	state  *state.State
	bridge *bridge.Bridge // nil if Reader is
}

// These aliases give the embedded layers distinct names.
type (
	engineLayer  = engine.Store
	recordsLayer = records.Store
	chainsLayer  = chains.Store
	rolesLayer   = roles.Store
)

// Open opens the store in cfg.Dir, creating it if necessary. If Open returns ErrNewerFormat, ErrOldFormat,
// ErrInUse or ErrCorrupt, the stored content is unchanged, although a lock file may have been created.
func Open(cfg Config) (*Store, error) {
	if cfg = withSwitch(cfg); cfg.Segments {
		return openSegments(cfg)
	}
	return OpenUnconverted(cfg)
}

// OpenUnconverted is like Open, but always uses the released format. It is for an import, which a later Open converts if necessary.
func OpenUnconverted(cfg Config) (*Store, error) {
	cfg.Segments = false
	s, err := open.Store(cfg)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(roles.FetchLacking(s), chains.DropPassedRemovals(s)); err != nil && !errors.Is(err, ErrFailed) {
		return nil, errors.Join(err, s.Close())
	}
	return newStore(s), nil
}

func newStore(s *state.State) *Store {
	return &Store{
		engineLayer:   s.Store,
		recordsLayer:  records.On(s),
		chainsLayer:   chains.On(s),
		rolesLayer:    roles.On(s),
		Lookups:       records.NewLookups(s),
		Inventory:     inventory.On(s),
		Walks:         apply.WalksOn(s),
		Reprocessing:  chains.ReprocessingOn(s),
		Bulk:          load.On(s),
		Merger:        merge.On(s),
		Damage:        integrity.On(s),
		ChangeLog:     &s.ChangeLog,
		Rejections:    &s.Rejections,
		Skimmed:       s.Skimmed,
		LastViolation: s.LastViolation,
		state:         s,
	}
}

// Close makes all commits durable and closes the store. It waits for calls in progress; later calls return
// ErrClosed. Close may be called more than once.
func (s *Store) Close() error { return s.state.Close() }

// CheckFormat returns ErrNewerFormat or ErrOldFormat if Open does not support the given format number.
func CheckFormat(number int) error {
	if number == FormatNumber {
		return nil
	}
	return engine.CheckFormat(number)
}

// SecretID returns a fingerprint that identifies an index secret without revealing it.
func SecretID(secret []byte) string { return engine.SecretID(secret) }

// OffHeapBytes returns how much of a Config.MemoryBytes budget is allocated outside the Go heap. A process
// needs this value to compute its limit for runtime/debug.SetMemoryLimit.
func OffHeapBytes(memoryBytes int64) int64 { return engine.OffHeapBytes(memoryBytes) }

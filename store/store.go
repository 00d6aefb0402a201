package store

import (
	"errors"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/apply"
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

// Store is an open data directory. It is safe for concurrent use. The package documentation lists its methods by
// subject.
type Store struct {
	wrapper
	state *state.State

	// The layers that implement most methods. They all share s.state.
	engine  engine.Store
	records records.Store
	chains  chains.Store
	roles   roles.Store
}

// wrapper holds the API for Signpost's own components. The alias keeps the embedded field unexported.
type wrapper = storeapi.Wrapper

// Open opens the store in cfg.Dir, creating it if necessary. If Open returns ErrNewerFormat, ErrOldFormat,
// ErrInUse or ErrCorrupt, the stored content is unchanged, although a lock file may have been created.
func Open(cfg Config) (*Store, error) {
	s, err := open.Store(cfg.internal())
	if err != nil {
		return nil, err
	}
	if err := errors.Join(roles.FetchLacking(s), chains.DropPassedRemovals(s)); err != nil && !errors.Is(err, ErrFailed) {
		return nil, errors.Join(err, s.Close())
	}
	return &Store{
		wrapper: storeapi.Wrap(newHandle(s)),
		state:   s,
		engine:  s.Store,
		records: *records.On(s),
		chains:  *chains.On(s),
		roles:   *roles.On(s),
	}, nil
}

func newHandle(s *state.State) *storeapi.Handle {
	return &storeapi.Handle{
		Lookups:      records.NewLookups(s),
		Inventory:    inventory.On(s),
		Walks:        apply.WalksOn(s),
		Reprocessing: chains.ReprocessingOn(s),
		Bulk:         load.On(s),
		Merger:       merge.On(s),
		Damage:       integrity.On(s),
		Changes:      &s.ChangeLog,
		Rejections:   &s.Rejections,
		Skimmed:      s.Skimmed,

		LastViolation: s.LastViolation,
	}
}

// Close makes all commits durable and closes the store. It waits for calls in progress; later calls return
// ErrClosed. Close may be called more than once.
func (s *Store) Close() error { return s.state.Close() }

// CheckFormat returns ErrNewerFormat or ErrOldFormat if Open does not support the given format number.
func CheckFormat(number int) error { return engine.CheckFormat(number) }

// SecretID returns a fingerprint that identifies an index secret without revealing it.
func SecretID(secret []byte) string { return engine.SecretID(secret) }

// OffHeapBytes returns how much of a Config.MemoryBytes budget is allocated outside the Go heap. A process
// needs this value to compute its limit for runtime/debug.SetMemoryLimit.
func OffHeapBytes(memoryBytes int64) int64 { return engine.OffHeapBytes(memoryBytes) }

package store

import (
	"errors"

	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/changelog"
	"github.com/signpost-index/signpost/internal/rejected"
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
	state *state.State

	// The layers that implement most methods. They all share s.state.
	engine  engine.Store
	records records.Store
	chains  chains.Store
	roles   roles.Store
}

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
	return &Store{state: s, engine: s.Store, records: *records.On(s), chains: *chains.On(s), roles: *roles.On(s)}, nil
}

func init() {
	rejected.Of = func(s any) *rejected.Tally { return &s.(*Store).state.Rejections }
	changelog.Of = func(s any) *changelog.Log { return &s.(*Store).state.ChangeLog }
	bulk.Of = func(s any) bulk.Store { return load.On(s.(*Store).state) }
	bulk.DamageOf = func(s any) bulk.Damage { return integrity.On(s.(*Store).state) }
	bulk.MergerOf = func(s any) bulk.Merger { return merge.On(s.(*Store).state) }
	bulk.NewLookups = func(s any) any { return bulk.Lookups[Value](records.NewLookups(s.(*Store).state)) }
	bulk.InventoryOf = func(s any) bulk.Inventory { return inventory.On(s.(*Store).state) }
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

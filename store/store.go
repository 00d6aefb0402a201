package store

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/content/skimmed"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/metering"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// Config specifies the location of a store and the resources that it may use.
type Config = engine.Config

// Store is an open data directory. It is safe for concurrent use. The package documentation lists its methods by subject.
//
// It consists of layers that share one state. The methods of the basic layers are promoted, and the others are reached through
// their fields. All of them stay valid when the store recovers from a disk failure.
type Store struct {
	engineLayer
	*recordsLayer
	*chainsLayer
	*rolesLayer

	Reader    *Reader    // writes the publishers' logs
	Stream    *Stream    // exchanges their entries with other members
	Copies    *Copies    // copies their items
	Migration *Migration // names the items of an older format

	Lookups    *Lookups
	Inventory  Inventory
	Damage     integrity.Store
	ChangeLog  *changetrack.Log
	Rejections *rejected.Tally
	Skimmed    *skimmed.Tracker

	// PausesChains is set by an indexer, for its ingester, and is nil otherwise. While it returns true, the ingester only skims the chains
	// of the publishers whose content the store does not accept, as if the quota were full.
	PausesChains atomic.Pointer[func() bool]

	state *state.State
}

// These aliases give the embedded layers distinct names.
type (
	engineLayer  = engine.Store
	recordsLayer = records.Store
	chainsLayer  = chains.Store
	rolesLayer   = roles.Store
)

// FormatNumber is the format in which Open writes a data directory.
const FormatNumber = engine.FormatNumber

// Open opens the store in cfg.Dir, creating it if necessary. It converts a store of an older format, which cannot be undone. If Open
// returns ErrNewerFormat, ErrOldFormat or ErrInUse, the stored content is unchanged, although a lock file may have been created. That also
// holds for ErrCorrupt, unless a conversion has found the damage.
func Open(cfg Config) (*Store, error) {
	layers, err := open.Store(cfg)
	if err != nil {
		return nil, err
	}
	s, reader := layers.State, layers.Reader
	// A crash may have come between a freeze or a thaw and its report. A store whose disk is full must still open.
	if err := chains.Refresh(layers.Chains); err != nil && !errors.Is(err, ErrFailed) {
		return nil, errors.Join(err, s.Close())
	}
	return &Store{
		engineLayer:  s.Store,
		recordsLayer: records.On(s),
		chainsLayer:  layers.Chains,
		rolesLayer:   layers.Roles,
		Reader:       reader,
		Stream:       transfer.NewStream(reader),
		Copies:       transfer.New(reader.Logs),
		Migration:    convert.NewStore(reader.Logs),
		Lookups:      records.NewLookups(s),
		Inventory:    inventory.New(reader),
		Damage:       integrity.On(s),
		ChangeLog:    &s.ChangeLog,
		Rejections:   &s.Rejections,
		Skimmed:      s.Skimmed,
		state:        s,
	}, nil
}

// Probe checks that the store and its disk accept writes. It writes, reads and deletes a row, and then syncs the log.
func (s *Store) Probe() error { return s.state.Probe() }

// Metering estimates the counts of each provider, and the total number of multihashes. It reads all records, and a sample of the postings.
func (s *Store) Metering(ctx context.Context) (counts map[peer.ID]Count, multihashes uint64, err error) {
	return metering.On(s.state).Metering(ctx)
}

// Adopt is the same as Inventory.Adopt.
func (s *Store) Adopt(ctx context.Context, a Adoption) ([]peer.ID, error) {
	return s.Inventory.Adopt(ctx, a)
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

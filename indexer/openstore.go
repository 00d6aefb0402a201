package indexer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/store"
)

// openStore opens the store in the data directory, and sets ix.storeSecret to the secret that keys the store's hashes.
//
// A Go program may create a store without a secret. Such a store can be opened regardless of the configured secret. Its
// hashes differ from the pool's, so the indexer must not offer them to frontends or exchange them with other indexers.
// To ensure that, openStore clears ix.cfg.IndexSecret.
func (ix *Indexer) openStore() (*store.Store, error) {
	cfg := store.Config{
		Dir:          filepath.Join(ix.cfg.DataDir, "store"),
		FS:           ix.cfg.storeFS,
		MemoryBytes:  ix.cfg.StoreMemory,
		Processors:   ix.cfg.Processors,
		ReserveBytes: ix.cfg.DiskReserveBytes,
		Secret:       ix.cfg.IndexSecret,
		PoolMember:   ix.cfg.AssignedOnly && len(ix.cfg.IndexSecret) > 0,
		Logger:       ix.log,
		Registerer:   ix.registry,
	}
	if len(cfg.Secret) == 0 {
		secret, err := secretfile.Read(filepath.Join(ix.cfg.DataDir, secretfile.IndexSecretName))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("index secret: %w", err)
		}
		cfg.Secret = secret
	}
	st, err := ix.openOrReplace(cfg)
	if errors.Is(err, store.ErrOtherSecret) && len(cfg.Secret) > 0 {
		cfg.Secret, cfg.PoolMember = nil, false
		st, err = store.Open(cfg)
	}
	if errors.Is(err, store.ErrOtherSecret) {
		return nil, fmt.Errorf(
			"%w; give the --index-secret file that it was created with, or remove the store if it is new and empty; "+
				"if that file is damaged, copy it from another member of the pool", err)
	}
	if err != nil {
		return nil, err
	}
	if len(cfg.Secret) == 0 {
		ix.cfg.IndexSecret = nil
		ix.log.Warn("the store was created without an index secret: frontends cannot filter lookups for it, and indexers cannot copy "+
			"from it; to change that, index its publishers into a new data directory", "data", ix.cfg.DataDir)
	}
	ix.storeSecret = cfg.Secret
	return st, nil
}

// ErrReopen is returned by Run in a replicated pool if the store is damaged, and other members have its content. The next call of
// Open replaces the store.
var ErrReopen = damage.ErrReplace

// openOrReplace opens the store. In a replicated pool, it replaces a damaged one if other members have its content.
func (ix *Indexer) openOrReplace(cfg store.Config) (*store.Store, error) {
	ctx := context.Background()
	if !ix.cfg.AssignedOnly || len(ix.cfg.IndexSecret) == 0 {
		return store.Open(cfg)
	}
	if ix.damage.MustReplace() {
		return ix.damage.Replace(ctx, cfg)
	}
	st, err := store.Open(cfg)
	if !errors.Is(err, store.ErrCorrupt) {
		return st, err
	}
	client := httpclients.Member(ix.cfg.host)
	defer client.CloseIdleConnections()
	obstacle := damage.CheckMappedContent(ctx, client, ix.id, ix.poolMap.Read())
	if obstacle == nil {
		ix.log.Error("the store does not open; replacing its damaged parts, because other members have its content", "err", err)
		st, obstacle = ix.damage.Replace(ctx, cfg)
	}
	if obstacle != nil {
		return nil, advice.Errorf("%w; it was not replaced from other replicas: %v; without them, stop the daemon, "+
			"and restore a snapshot or run %s; %s", err, obstacle, ix.cfg.host.Advice.Quarantine(ix.cfg.DataDir), damage.StartEmpty)
	}
	return st, nil
}

package indexer

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/signpost-index/signpost/internal/secretfile"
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
		FS:           ix.cfg.simulatedFS(),
		MemoryBytes:  ix.cfg.StoreMemory,
		Processors:   ix.cfg.Processors,
		ReserveBytes: ix.cfg.DiskReserveBytes,
		Secret:       ix.cfg.IndexSecret,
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
	st, err := store.Open(cfg)
	if errors.Is(err, store.ErrOtherSecret) && len(cfg.Secret) > 0 {
		cfg.Secret = nil
		st, err = store.Open(cfg)
	}
	if errors.Is(err, store.ErrOtherSecret) {
		return nil, fmt.Errorf(
			"%w; give the --index-secret file that it was created with, or remove the store if it is new and empty", err)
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

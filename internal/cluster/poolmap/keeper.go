// Package poolmap compresses, patches and stores the pool map, which lists the members of the pool and their publishers.
//
// The assigner sends complete maps and patches, which a [Keeper] stores in an indexer's data directory. The facts that other components
// need are also kept in memory, as a [View], and can be read without a lock.
package poolmap

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// Config holds the settings that a Keeper uses.
type Config struct {
	Self    peer.ID
	DataDir string
	Changed func() // called after Set has replaced the map; it must not call Set or Patch
	Log     *slog.Logger
}

// Keeper keeps an indexer's copy of the pool map. It is safe for concurrent use.
type Keeper struct {
	cfg  Config
	file file
	mu   sync.Mutex // serializes Set and Patch
	view atomic.Pointer[View]
}

// Open returns a Keeper that starts with the stored map, if there is one.
func Open(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, file: file{dataDir: cfg.DataDir, log: cfg.Log}}
	k.view.Store(newView(cfg.Self, k.file.read()))
	return k
}

// Read reads the map from disk, without its field Packed. It returns a map with version 0 if there is none.
func (k *Keeper) Read() admin.PoolMap { return k.file.read() }

// ReadPacked is like Read, but includes the field Packed.
func (k *Keeper) ReadPacked() admin.PoolMap { return k.file.readPacked() }

// Set durably stores the map, unless the stored one has the same or a higher version.
func (k *Keeper) Set(m admin.PoolMap) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	// Skip the write only if both the map in memory and the file are up to date. Checking the file lets m replace a
	// damaged one.
	if k.Version() >= m.Version && k.file.read().Version >= m.Version {
		return nil
	}
	if err := k.file.write(m); err != nil {
		return fmt.Errorf("%w: store the pool map: %w", admin.ErrUnavailable, err)
	}
	k.view.Store(newView(k.cfg.Self, m))
	k.cfg.Changed()
	return nil
}

// Patch durably stores a patch for the complete map with the version base. It returns admin.ErrNotFound if the stored map is not
// derived from that map, and ignores a patch that is older than the stored map.
func (k *Keeper) Patch(base uint64, patch admin.PoolMap) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	view := *k.View()
	if view.version == 0 || k.file.base(view.version) != base {
		return fmt.Errorf("pool map %d %w", base, admin.ErrNotFound)
	}
	if patch.Version < view.version {
		return nil
	}
	if err := k.file.writePatch(base, patch); err != nil {
		return fmt.Errorf("%w: store the pool map: %w", admin.ErrUnavailable, err)
	}
	view.version = patch.Version // a patch changes neither the members nor their publishers
	k.view.Store(&view)
	return nil
}

// View returns the current view, for callers that need several facts from the same version of the map.
func (k *Keeper) View() *View { return k.view.Load() }

// Version returns the version of the pool map, or 0 if there is none.
func (k *Keeper) Version() uint64 { return k.View().version }

// Replicas returns the number of replicas that the pool keeps, or 0 if no assigner has reported that number.
func (k *Keeper) Replicas() int { return k.View().replicas }

// Alone reports whether this indexer is the only member of the pool.
func (k *Keeper) Alone() bool { return k.View().alone }

// Members returns [View.Members] of the current view.
func (k *Keeper) Members() map[peer.ID]string { return k.View().Members() }

// MemberURLs returns the find URLs of all other members, including those that run storetheindex. The caller must not modify the result.
func (k *Keeper) MemberURLs() []string { return k.View().urls }

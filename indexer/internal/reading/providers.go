package reading

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/bulk"
)

// providerCache holds the providers of each publisher. The store can find them only by reading all providers.
type providerCache struct {
	refreshing sync.Mutex
	last       atomic.Pointer[providerIndex]
}

type providerIndex struct {
	byPublisher map[peer.ID][]peer.ID
	version     uint64
	keepUntil   time.Time // bounds the share of time that refreshes take while providers keep changing
}

// refreshPauseFactor is the ratio of the shortest pause between two refreshes to the duration of a refresh.
const refreshPauseFactor = 20

// ProvidersByPublisher returns the providers of each publisher. The caller must not modify the result.
func (r *Reader) ProvidersByPublisher() (map[peer.ID][]peer.ID, error) {
	c, start := &r.providers, time.Now()
	last, version := c.last.Load(), bulk.InventoryOf(r.Store).ProviderVersion()
	if last != nil {
		if last.version == version || start.Before(last.keepUntil) || !c.refreshing.TryLock() {
			return last.byPublisher, nil
		}
		defer c.refreshing.Unlock()
	}
	all, err := r.Store.ProvidersByPublisher()
	if err == nil {
		c.last.Store(&providerIndex{all, version, start.Add(refreshPauseFactor * time.Since(start))})
	}
	return all, err
}

// providersOf returns the registered providers of a publisher, or just the provider only if that is not empty.
func (r *Reader) providersOf(publisher, only peer.ID) ([]peer.ID, error) {
	if only != "" {
		return []peer.ID{only}, nil
	}
	all, err := r.ProvidersByPublisher()
	providers := all[publisher]
	if err != nil || slices.Contains(providers, publisher) {
		return providers, err
	}
	// The publisher may be a provider whose last advertisement came from another chain, or that is not cached yet.
	_, _, registered, err := r.Store.ProviderEntry(publisher)
	if registered {
		providers = append(slices.Clip(providers), publisher)
	}
	return providers, err
}

package reading

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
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

// ProvidersByPublisher returns the providers of each publisher. The caller must not modify the result. It notes the
// publishers whose providers have changed in the change log, and all of them after a change of the denylist.
func (r *Reader) ProvidersByPublisher() (map[peer.ID][]peer.ID, error) {
	r.noteDenylist()
	c, start := &r.providers, time.Now()
	last, version := c.last.Load(), r.Store.Inventory.ProviderVersion()
	if last != nil {
		if last.version == version || start.Before(last.keepUntil) || !c.refreshing.TryLock() {
			return last.byPublisher, nil
		}
		defer c.refreshing.Unlock()
	}
	all, err := r.Store.ProvidersByPublisher()
	if err != nil {
		return all, err
	}
	replaced := c.last.Swap(&providerIndex{all, version, start.Add(refreshPauseFactor * time.Since(start))})
	if replaced == nil {
		r.Store.ChangeLog.NoteAll()
	} else {
		r.Store.ChangeLog.Note(differing(replaced.byPublisher, all)...)
	}
	return all, nil
}

// differing returns the publishers whose providers differ.
func differing(before, after map[peer.ID][]peer.ID) (publishers []peer.ID) {
	for id, providers := range after {
		if !slices.Equal(before[id], providers) {
			publishers = append(publishers, id)
		}
	}
	for id := range before {
		if after[id] == nil {
			publishers = append(publishers, id)
		}
	}
	return publishers
}

// WithDependents returns the changed publishers, and those whose Role may have changed with them. A publisher's report depends on the
// records of its own provider, which another publisher's advertisements can change.
func (r *Reader) WithDependents(changed []peer.ID) []peer.ID {
	index := r.providers.last.Load()
	if index == nil {
		return changed
	}
	all := slices.Clone(changed)
	for _, id := range changed {
		for _, provider := range index.byPublisher[id] {
			if _, assigned := r.Store.Assignment(provider); assigned {
				all = append(all, provider)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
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

package engine

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/postings"
)

// This file lets caches find out exactly which records, providers and postings have changed. The counter DB.Changes is
// too coarse for a cache that is expensive to refill, because every commit increments it. The cost for writers does not
// depend on how much is cached, and readers take no locks.

// RecordLog is a ring buffer of the record IDs whose rows were most recently modified. Entries are numbered
// consecutively from 0, and that number is an entry's position in the log.
type RecordLog struct {
	ring       []atomic.Uint64
	startedEnd atomic.Uint64 // end of the log; advanced before a transaction is applied
	appliedEnd atomic.Uint64 // set to startedEnd after the transaction is applied
}

// memoryPerLogEntry sizes the log, which has one 8-byte entry per memoryPerLogEntry bytes of Config.MemoryBytes.
const memoryPerLogEntry = 1 << 10

// add appends the IDs of a transaction that is about to be applied. The caller must hold DB.txMu.
func (l *RecordLog) add(ids []uint64) {
	for i, id := range ids {
		if i == 0 || id != ids[i-1] {
			l.ring[l.startedEnd.Load()%uint64(len(l.ring))].Store(id)
			l.startedEnd.Add(1)
		}
	}
}

// Applied returns a position in the log. All modifications logged below that position are visible in the rows.
func (l *RecordLog) Applied() uint64 { return l.appliedEnd.Load() }

// Since calls fn for each record ID in the log, starting at the given position. The IDs of a commit in progress are
// included. Since returns false if the ring buffer has already overwritten some of the requested IDs.
func (l *RecordLog) Since(position uint64, fn func(id uint64)) bool {
	size := uint64(len(l.ring))
	end := l.startedEnd.Load()
	if end-position >= size {
		return false
	}
	for i := position; i < end; i++ {
		fn(l.ring[i%size].Load())
	}
	return l.startedEnd.Load()-position < size
}

// ProviderVersions tracks changes to the provider information that lookups use: addresses, publisher and extended
// providers. Providers are hashed into a fixed number of slots, so a change can also invalidate an unrelated provider
// in the same slot.
type ProviderVersions struct {
	current atomic.Uint64
	changed [1 << 12]atomic.Uint64 // version of the last change to any provider in the slot
}

var providerSeed = maphash.MakeSeed()

func (v *ProviderVersions) slot(id peer.ID) *atomic.Uint64 {
	return &v.changed[maphash.String(providerSeed, string(id))%uint64(len(v.changed))]
}

// Current returns the current version. A cache calls Current before it reads a provider's information, and stores the
// version with that information. It later passes the version to ChangedSince to check whether its copy is stale.
func (v *ProviderVersions) Current() uint64 { return v.current.Load() }

// ChangedSince reports whether a provider's information may have changed since the Current method returned the given
// version.
func (v *ProviderVersions) ChangedSince(id peer.ID, version uint64) bool {
	return v.slot(id).Load() > version
}

// invalidate invalidates cached information about a provider, after the provider's rows have been modified. The caller
// must hold DB.txMu.
func (v *ProviderVersions) invalidate(id peer.ID) { v.slot(id).Store(v.current.Add(1)) }

// invalidateAll invalidates cached information about all providers. No transaction may be running.
func (v *ProviderVersions) invalidateAll() {
	version := v.current.Add(1)
	for i := range v.changed {
		v.changed[i].Store(version)
	}
}

// Watch counts the postings that are added for one hash.
type Watch struct {
	Hash postings.Hash
	Puts atomic.Uint64 // incremented after a posting has become visible in the index
}

// Watches is a set of watched hashes.
type Watches struct {
	mu      sync.Mutex // serializes modifications
	count   atomic.Int64
	buckets [1 << 12]atomic.Pointer[[]*Watch] // copy-on-write
}

func (ws *Watches) bucket(h *postings.Hash) *atomic.Pointer[[]*Watch] {
	return &ws.buckets[h.Prefix()%uint64(len(ws.buckets))]
}

// Has reports whether h is watched.
func (ws *Watches) Has(h *postings.Hash) bool {
	bucket := ws.bucket(h).Load()
	return bucket != nil && slices.ContainsFunc(*bucket, func(w *Watch) bool { return w.Hash == *h })
}

// Add starts counting the postings of w.Hash.
func (ws *Watches) Add(w *Watch) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	next := []*Watch{w}
	if old := ws.bucket(&w.Hash).Load(); old != nil {
		next = append(next, *old...)
	}
	ws.bucket(&w.Hash).Store(&next)
	ws.count.Add(1)
}

// Remove stops counting the postings of w.Hash. w must have been added before. Remove increments w.Puts one last time,
// so that a cache that has stored the previous count treats its entry as stale.
func (ws *Watches) Remove(w *Watch) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.Puts.Add(1)
	bucket := ws.bucket(&w.Hash)
	next := slices.DeleteFunc(slices.Clone(*bucket.Load()), func(other *Watch) bool { return other == w })
	if len(next) == 0 {
		bucket.Store(nil)
	} else {
		bucket.Store(&next)
	}
	ws.count.Add(-1)
}

// countPostings increments the counters of all watched hashes in hs. It is called after their postings were added to
// the index.
func (ws *Watches) countPostings(hs []postings.Hash) {
	if ws.count.Load() == 0 {
		return
	}
	for i := range hs {
		bucket := ws.bucket(&hs[i]).Load()
		if bucket == nil {
			continue
		}
		for _, w := range *bucket {
			if w.Hash == hs[i] {
				w.Puts.Add(1)
			}
		}
	}
}

package state

import (
	"sync"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// RecordCache is a direct-mapped cache of the records that lookups have read. Each cached record matches its row
// whenever no commit is in progress, that is, whenever the counter DB.Changes is even. Reads are lock-free.
type RecordCache struct {
	slots []atomic.Pointer[CachedRecord] // indexed by record ID modulo the number of slots
	mu    sync.Mutex                     // serializes writes to slots
}

// CachedRecord is a record in the cache. Lookups share it and must not modify it.
type CachedRecord struct {
	ID uint64
	rows.Record
	ProviderID peer.ID
}

// memoryPerRecord sizes the cache, which has one slot per memoryPerRecord bytes of Config.MemoryBytes. A
// typical record uses 300 bytes, and the largest about 1.5 KiB.
const memoryPerRecord = 16 << 10

func newRecordCache(memory int64) *RecordCache {
	return &RecordCache{slots: make([]atomic.Pointer[CachedRecord], max(1, memory/memoryPerRecord))}
}

func (c *RecordCache) slot(id uint64) *atomic.Pointer[CachedRecord] {
	return &c.slots[id%uint64(len(c.slots))]
}

// Get returns the cached record with the given ID, or nil if it is not cached.
func (c *RecordCache) Get(id uint64) *CachedRecord {
	if r := c.slot(id).Load(); r != nil && r.ID == id {
		return r
	}
	return nil
}

// Keep adds a record to the cache, unless the record may be stale. changesBeforeRead is the value of DB.Changes from
// before the record was read. The record is cached only if no commit has started since then.
func (s *State) Keep(r *CachedRecord, changesBeforeRead uint64) {
	if !s.Records.mu.TryLock() {
		return
	}
	defer s.Records.mu.Unlock()
	// It is safe if a commit starts after this check: that commit waits for s.Records.mu, and then evicts the record.
	if changesBeforeRead%2 == 0 && s.Changes.Load() == changesBeforeRead {
		s.Records.slot(r.ID).Store(r)
	}
}

func (c *RecordCache) drop(ids []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		c.slot(id).Store(nil)
	}
}

package state

import (
	"sync"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// RecordCache has some of the records that lookups have read. While DB.Changes is even, each is equal to its
// row. Reading takes no lock.
type RecordCache struct {
	slots []atomic.Pointer[CachedRecord] // by the end of the ID
	mu    sync.Mutex                     // held while a slot changes
}

// CachedRecord is shared by lookups, which do not change it.
type CachedRecord struct {
	ID uint64
	rows.Record
	ProviderID peer.ID
}

// memoryPerRecord gives the number of slots: one for so many bytes of Config.MemoryBytes. A usual record takes
// 300 bytes, the largest some 1.5 KiB.
const memoryPerRecord = 16 << 10

func newRecordCache(memory int64) *RecordCache {
	return &RecordCache{slots: make([]atomic.Pointer[CachedRecord], max(1, memory/memoryPerRecord))}
}

func (c *RecordCache) slot(id uint64) *atomic.Pointer[CachedRecord] {
	return &c.slots[id%uint64(len(c.slots))]
}

// Get returns nil if the cache does not have the record.
func (c *RecordCache) Get(id uint64) *CachedRecord {
	if r := c.slot(id).Load(); r != nil && r.ID == id {
		return r
	}
	return nil
}

// Keep keeps a record that was read after DB.Changes was changes, if no change has begun since.
func (s *State) Keep(r *CachedRecord, changes uint64) {
	if !s.Records.mu.TryLock() {
		return
	}
	defer s.Records.mu.Unlock()
	if changes%2 == 0 && s.Changes.Load() == changes { // a change that begins now waits for mu, and then drops the record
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

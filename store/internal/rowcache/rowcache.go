// Package rowcache lets transactions read recently used rows without asking Pebble.
//
// Applying a small advertisement takes several transactions, and each transaction reads rows that an earlier
// transaction has just written or found missing. A Pebble point read costs several microseconds even if the row is in
// the memtable, so these reads would be the store's largest cost.
//
// The cache is write-through. It learns about writes by decoding each transaction's batch, so no writer can forget to
// update it. It relies on two rules:
//
//  1. Only one transaction runs at a time. Nothing in this package is safe for concurrent use.
//  2. Rows with a cached prefix are modified only by transactions that use the cache.
package rowcache

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/maphash"
	"io"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// prefixes lists the kinds of row that are cached: those that applying an advertisement reads repeatedly.
var prefixes = []byte{
	rows.PrefixAnnounced, rows.PrefixState, rows.PrefixLedger, rows.PrefixPending, rows.PrefixAbove,
	rows.PrefixContext, rows.PrefixRecord, rows.PrefixProvider,
	rows.PrefixEntry, rows.PrefixAd, rows.PrefixMembers, rows.PrefixSubject,
}

func isCached(key []byte) bool { return len(key) > 0 && bytes.IndexByte(prefixes, key[0]) >= 0 }

const (
	headerBytes   = 4
	missing       = 0xffff  // the value length of a row that does not exist
	maxEntryBytes = 2 << 10 // larger rows are not cached
	bytesPerSlot  = 32      // half the average size of an entry, which keeps collisions rare
)

// Cache holds the most recently written or read rows in a ring buffer, and evicts the oldest first. It has a fixed size
// and contains no pointers for the garbage collector to follow. An entry has this layout, and never wraps around:
//
//	┌────────────┬──────────────┬─────┬───────┐
//	│ key length │ value length │ key │ value │
//	│ 2 bytes    │ 2 bytes      │     │       │
//	└────────────┴──────────────┴─────┴───────┘
//
// A position is an offset into the endless stream of bytes that have been appended to the ring.
type Cache struct {
	seed  maphash.Seed
	ring  []byte
	slots []uint64 // hash table that maps a key to the position of its newest entry, or to 0
	end   uint64   // position of the next entry
	// cleared is indexed by the first byte of a key. Entries with that first byte are invalid if their position is at
	// or below the stored value.
	cleared [256]uint64
}

// New returns an empty cache that holds about size bytes of rows.
func New(size int64) *Cache {
	size = max(size, maxEntryBytes)
	return &Cache{seed: maphash.MakeSeed(), ring: make([]byte, size), slots: make([]uint64, size/bytesPerSlot), end: 1}
}

// clear invalidates the entries whose keys start with a byte between first and last, inclusive.
func (c *Cache) clear(first, last byte) {
	for prefix := int(first); prefix <= int(last); prefix++ {
		c.cleared[prefix] = c.end - 1
	}
}

func (c *Cache) clearAll() { c.clear(0, math.MaxUint8) }

func (c *Cache) slot(key []byte) *uint64 {
	return &c.slots[maphash.Bytes(c.seed, key)%uint64(len(c.slots))]
}

// lookup returns the value of the entry at pos, provided that the entry is valid and has the given key. The value
// aliases the ring.
func (c *Cache) lookup(pos uint64, key []byte) (value []byte, exists, cached bool) {
	size := uint64(len(c.ring))
	if pos <= c.cleared[key[0]] || c.end-pos > size {
		return nil, false, false
	}
	entry := c.ring[pos%size:]
	keyLen := binary.LittleEndian.Uint16(entry)
	valueLen := binary.LittleEndian.Uint16(entry[2:])
	entry = entry[headerBytes:]
	if !bytes.Equal(entry[:keyLen], key) {
		return nil, false, false
	}
	if valueLen == missing {
		return nil, false, true
	}
	return entry[keyLen:][:valueLen:valueLen], true, true
}

// put records the value of a row, or that the row does not exist.
func (c *Cache) put(key, value []byte, exists bool) {
	slot := c.slot(key)
	if old, existed, _ := c.lookup(*slot, key); existed && exists && len(old) == len(value) {
		copy(old, value) // update in place, so that a row that every ad rewrites does not evict other rows
		return
	}
	length := uint64(headerBytes + len(key) + len(value))
	if length > maxEntryBytes {
		*slot = 0
		return
	}
	size := uint64(len(c.ring))
	if room := size - c.end%size; room < length {
		c.end += room
	}
	valueLen := uint16(len(value))
	if !exists {
		valueLen = missing
	}
	entry := c.ring[c.end%size:]
	binary.LittleEndian.PutUint16(entry, uint16(len(key)))
	binary.LittleEndian.PutUint16(entry[2:], valueLen)
	copy(entry[headerBytes:], key)
	copy(entry[headerBytes+len(key):], value)
	*slot = c.end
	c.end += length
}

// Batch is a transaction's batch whose point reads use a Cache. While the transaction runs, the cache may contain its
// uncommitted writes. The caller must call CatchUp before committing the batch, and Rollback if the batch is not
// committed.
type Batch struct {
	*engine.Batch
	cache *Cache
	seen  int // length in bytes of the batch's operations that have been applied to the cache
}

// Wrap returns b with its point reads served from the cache.
func (c *Cache) Wrap(b *engine.Batch) *Batch { return &Batch{Batch: b, cache: c} }

// Get returns the value of a row, or pebble.ErrNotFound. The value is valid only until the next use of the cache.
func (b *Batch) Get(key []byte) ([]byte, io.Closer, error) {
	if !isCached(key) {
		return b.Batch.Get(key)
	}
	b.CatchUp()
	value, exists, cached := b.cache.lookup(*b.cache.slot(key), key)
	if exists {
		return value, noClose{}, nil
	}
	if cached {
		return nil, nil, pebble.ErrNotFound
	}
	value, closer, err := b.Batch.Get(key)
	if err == nil || errors.Is(err, pebble.ErrNotFound) {
		b.cache.put(key, value, err == nil)
	}
	return value, closer, err
}

type noClose struct{}

func (noClose) Close() error { return nil }

// CatchUp updates the cache with the writes that were added to the batch since the last call.
func (b *Batch) CatchUp() {
	if b.Empty() {
		return
	}
	ops := batchrepr.Read(b.Repr())[b.seen:]
	b.seen += len(ops)
	for len(ops) > 0 {
		kind, key, value, _, err := ops.Next()
		switch {
		case err != nil: // the batch is malformed, so Pebble will reject it too
			b.cache.clearAll()
			return
		case kind == pebble.InternalKeyKindSet, kind == pebble.InternalKeyKindDelete:
			if isCached(key) {
				b.cache.put(key, value, kind == pebble.InternalKeyKindSet)
			}
		case kind == pebble.InternalKeyKindRangeDelete && len(key) > 0 && len(value) > 0:
			b.cache.clear(key[0], value[0])
		default:
			b.cache.clearAll()
		}
	}
}

// Rollback removes the batch's writes from the cache. It may be called after the batch is closed.
func (b *Batch) Rollback() {
	if b.seen > 0 {
		b.cache.clearAll()
	}
}

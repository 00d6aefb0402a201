package filter

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/signpost-index/signpost/internal/content/keyset"
	"github.com/signpost-index/signpost/internal/features/filter/internal/keymap"
)

// fingerprintSet is a frontend's set of the fingerprints of one indexer.
type fingerprintSet interface {
	// Has reports whether the indexer may have key. If it returns false, the key was never added.
	Has(key uint64) bool
	// Add adds fingerprints. They are visible to Has when it returns nil.
	Add(keys []uint64) error
	// Space returns the value space of the set. The data passed to AddPart must be encoded in that space.
	Space() keyset.Space
	// AddPart adds part of a region during the initial download. Its fingerprints are guaranteed to be visible only
	// after Loaded has returned nil.
	AddPart(region int, p *keyset.Part) error
	// Loaded completes the initial download. It is called after the last AddPart.
	Loaded() error
	// Close releases the set's memory reservation.
	Close()
}

var (
	errNoRoom = errors.New("not enough memory for the indexer's filter: raise --filter-memory, or set --filter-dir")
	errGrown  = errors.New("the indexer's filter has outgrown its capacity")
)

// memoryKeys implements fingerprintSet with an in-memory set, which is charged to the pool's memory budget.
type memoryKeys struct {
	set  *keyset.Set
	pool *Pool

	mu   sync.Mutex
	room int64 // bytes reserved for the set; guarded by mu
}

func newMemoryKeys(p *Pool, entries uint64) (*memoryKeys, error) {
	space := keyset.SpaceFor(entries, Ratio)
	keys := int64(uint64(space) / Ratio)
	room := keys*13/8 + 1<<20 // in bytes, at 13 bits per fingerprint
	if p.reserveWithin(room, p.cfg.MemoryBytes/preciseShare) {
		space = keyset.SpaceFor(entries, preciseRatio)
	} else {
		room = keys*5/4 + 1<<20 // at 10 bits per fingerprint
		if !p.reserve(room) {
			return nil, fmt.Errorf("%w: %d keys", errNoRoom, entries)
		}
	}
	return &memoryKeys{set: keyset.New(space), pool: p, room: room}, nil
}

func (k *memoryKeys) Has(key uint64) bool { return k.set.Has(key) }
func (k *memoryKeys) Space() keyset.Space { return k.set.Space() }
func (k *memoryKeys) Loaded() error       { return nil }

func (k *memoryKeys) Add(keys []uint64) error {
	k.set.Add(keys)
	if k.set.Len() > uint64(k.set.Space())/worstRatio {
		return errGrown
	}
	return k.ensureReserved()
}

func (k *memoryKeys) AddPart(region int, p *keyset.Part) error {
	k.set.AddPart(region, p)
	return k.ensureReserved()
}

// ensureReserved checks that the set fits in its reserved memory, and reserves more if necessary. It returns errNoRoom
// if the memory budget is exhausted.
func (k *memoryKeys) ensureReserved() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	over := int64(k.set.Bytes()) - k.room
	if over <= 0 {
		return nil
	}
	over += k.room / 8
	if !k.pool.reserve(over) {
		return errNoRoom
	}
	k.room += over
	return nil
}

func (k *memoryKeys) Close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pool.reserve(-k.room)
	k.room = 0
}

// diskKeys implements fingerprintSet with the on-disk map that all indexers share.
type diskKeys struct {
	m       *keymap.Map
	member  *member
	loading []uint64 // entries that AddPart has buffered but not yet added to m
}

// loadBatchSize is the number of entries that AddPart buffers before adding them to the map.
const loadBatchSize = 4 << 20

func (k *diskKeys) Has(key uint64) bool {
	nodes, err := k.m.AppendNodes(nil, key)
	return err != nil || slices.Contains(nodes, k.member.Number)
}

func (k *diskKeys) Space() keyset.Space     { return k.m.Space() }
func (k *diskKeys) Add(keys []uint64) error { return k.m.Add(k.member.Number, keys) }
func (k *diskKeys) Close()                  {}

func (k *diskKeys) AddPart(region int, p *keyset.Part) error {
	k.loading = k.m.AppendPart(k.loading, k.member.Number, region, p)
	if len(k.loading) < loadBatchSize {
		return nil
	}
	return k.Loaded()
}

func (k *diskKeys) Loaded() error {
	err := k.m.AddEntries(k.loading)
	k.loading = nil
	return err
}

// regions is a set of regions, indexed by the first byte of a fingerprint.
type regions [keyset.Regions]bool

// allRegions contains every region.
var allRegions = regions(slices.Repeat([]bool{true}, keyset.Regions))

// has reports whether the region of key is in r.
func (r *regions) has(key uint64) bool { return r[key>>56] }

// intersect returns the intersection of the sets r and o.
func (r regions) intersect(o regions) regions {
	for n := range r {
		r[n] = r[n] && o[n]
	}
	return r
}

// without returns the regions of r that are not in o.
func (r regions) without(o regions) regions {
	for n := range r {
		r[n] = r[n] && !o[n]
	}
	return r
}

// String returns r as a hex bitmap, the format that parseRegions accepts.
func (r regions) String() string {
	b := make([]byte, len(r)/8)
	for n, in := range r {
		if in {
			b[n/8] |= 0x80 >> (n % 8)
		}
	}
	return hex.EncodeToString(b)
}

// parseRegions parses a hex bitmap of regions. The empty string means all regions.
func parseRegions(text string) (r regions, err error) {
	if text == "" {
		return allRegions, nil
	}
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(r)/8 {
		return r, errors.New("want regions as 64 hex digits")
	}
	for n := range r {
		r[n] = b[n/8]<<(n%8) >= 0x80
	}
	return r, nil
}

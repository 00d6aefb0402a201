package filter

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/signpost-index/signpost/api/filter/internal/keymap"
	"github.com/signpost-index/signpost/store/keyset"
)

// keys are the keys of one node, as far as the frontend knows them.
type keys interface {
	// Has tells whether the node may have a key; false: it was not added.
	Has(key uint64) bool
	// Add adds keys. They are in when it returns nil.
	Add(keys []uint64) error
	// Space is how many values keys are mapped to in the parts that AddPart takes.
	Space() keyset.Space
	// AddPart adds keys of a region that the node had at first. They are in when Loaded returns nil.
	AddPart(region int, p *keyset.Part) error
	// Loaded is called after the last region.
	Loaded() error
	// Close gives back the room that the keys take.
	Close()
}

var (
	errNoRoom = errors.New("no room for its set: raise --filter-memory, or give --filter-dir")
	errGrown  = errors.New("its set has become too full")
)

// memoryKeys are a set of one node in memory, within what the pool has for all.
type memoryKeys struct {
	set  *keyset.Set
	pool *Pool

	mu   sync.Mutex
	room int64 // promised to the set; guarded by mu
}

func newMemoryKeys(p *Pool, entries uint64) (*memoryKeys, error) {
	space := keyset.SpaceFor(entries, Ratio)
	keys := int64(uint64(space) / Ratio)
	room := keys*13/8 + 1<<20 // bytes
	if p.reserveWithin(room, p.cfg.MemoryBytes/sharpShare) {
		space = keyset.SpaceFor(entries, sharpRatio)
	} else if room = keys*5/4 + 1<<20; !p.reserve(room) {
		return nil, fmt.Errorf("%w: %d keys", errNoRoom, entries)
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
	return k.fits()
}

func (k *memoryKeys) AddPart(region int, p *keyset.Part) error {
	k.set.AddPart(region, p)
	return k.fits()
}

// fits has the set keep within what was promised to it, which grows with it.
func (k *memoryKeys) fits() error {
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

// diskKeys are the keys of one node in the map of all.
type diskKeys struct {
	m       *keymap.Map
	member  *member
	loading []uint64 // entries that are not in yet
}

// loadAtOnce is how many entries are added together while all keys of a node are read.
const loadAtOnce = 4 << 20

func (k *diskKeys) Has(key uint64) bool {
	nodes, err := k.m.AppendNodes(nil, key)
	return err != nil || slices.Contains(nodes, k.member.Number)
}

func (k *diskKeys) Space() keyset.Space     { return k.m.Space() }
func (k *diskKeys) Add(keys []uint64) error { return k.m.Add(k.member.Number, keys) }
func (k *diskKeys) Close()                  {}

func (k *diskKeys) AddPart(region int, p *keyset.Part) error {
	k.loading = k.m.AppendPart(k.loading, k.member.Number, region, p)
	if len(k.loading) < loadAtOnce {
		return nil
	}
	return k.Loaded()
}

func (k *diskKeys) Loaded() error {
	err := k.m.AddEntries(k.loading)
	k.loading = nil
	return err
}

// regions are some of those that keys have by their first byte.
type regions [keyset.Regions]bool

// allRegions are all there are.
var allRegions = regions(slices.Repeat([]bool{true}, keyset.Regions))

// has tells whether a key is in one of them.
func (r *regions) has(key uint64) bool { return r[key>>56] }

// and are the regions that are in both.
func (r regions) and(o regions) regions {
	for n := range r {
		r[n] = r[n] && o[n]
	}
	return r
}

// without are the regions that are not in o.
func (r regions) without(o regions) regions {
	for n := range r {
		r[n] = r[n] && !o[n]
	}
	return r
}

// String is what parseRegions reads.
func (r regions) String() string {
	b := make([]byte, len(r)/8)
	for n, in := range r {
		if in {
			b[n/8] |= 0x80 >> (n % 8)
		}
	}
	return hex.EncodeToString(b)
}

// parseRegions reads regions as hex; nothing is all.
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

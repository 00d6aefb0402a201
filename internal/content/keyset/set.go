package keyset

import (
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/base/hashset"
)

// Set is an approximate set of keys that only grows. It is safe for concurrent use, and readers take no lock.
//
// It has three levels. New values go into a hash table. The middle level (mid) and the base level each have one Part
// per region. A full table is merged into the middle level. A region's middle Part is merged into its base Part when it
// exceeds an eighth of the size of the base Part.
//
// Readers never miss a value. A value is added to the next level before it is removed from the previous level, and the
// Has method checks the levels in that same order.
type Set struct {
	space Space
	table atomic.Pointer[hashset.Set]
	mid   [Regions]atomic.Pointer[Part]
	base  [Regions]atomic.Pointer[Part]

	mu sync.Mutex // serializes writers
}

// The hash table is sized for 1/128 of the set's values, but for at least leastTable and at most mostTable.
const (
	leastTable = 1 << 12
	mostTable  = 1 << 22
)

// New returns an empty set.
func New(space Space) *Set {
	s := &Set{space: space}
	s.table.Store(hashset.New(leastTable, 0))
	return s
}

// Space returns the space of the set.
func (s *Set) Space() Space { return s.space }

// Has reports whether key may be in the set. If it returns false, the key was never added.
func (s *Set) Has(key uint64) bool {
	v := s.space.Value(key)
	if s.table.Load().Has(v) {
		return true
	}
	region, at := s.space.Split(v)
	return s.mid[region].Load().Has(at) || s.base[region].Load().Has(at)
}

// Add adds keys to the set.
func (s *Set) Add(keys []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.table.Load()
	for _, key := range keys {
		if t.Full() {
			s.spill(t)
			t = hashset.New(int(min(max(s.Len()/128, leastTable), mostTable)), 0)
			s.table.Store(t)
		}
		t.Add(s.space.Value(key))
	}
}

// AddPart adds the offsets in p to a region of the set.
func (s *Set) AddPart(region int, p *Part) {
	s.mu.Lock()
	defer s.mu.Unlock()
	base := s.base[region].Load()
	if base == nil {
		s.base[region].Store(p)
	} else {
		s.base[region].Store(Merge(base, p.AppendValues(nil), s.space.Width()))
	}
}

// spill merges the values of the hash table t into the middle level. If a region's middle Part has grown too large,
// spill merges it into the base level. The caller must hold s.mu.
func (s *Set) spill(t *hashset.Set) {
	values := t.All()
	width := s.space.Width()
	var offsets []uint64
	for len(values) > 0 {
		region, _ := s.space.Split(values[0])
		first := uint64(region) * width
		n := 0
		offsets = offsets[:0]
		for n < len(values) && values[n]-first < width {
			offsets = append(offsets, values[n]-first)
			n++
		}
		values = values[n:]
		mid := Merge(s.mid[region].Load(), offsets, width)
		s.mid[region].Store(mid)
		if base := s.base[region].Load(); mid.Len() > base.Len()/8 {
			s.base[region].Store(Merge(base, mid.AppendValues(nil), width))
			s.mid[region].Store(nil)
		}
	}
}

// Len returns the number of values. A value that is in several levels is counted once per level.
func (s *Set) Len() (n uint64) {
	for r := range Regions {
		n += s.mid[r].Load().Len() + s.base[r].Load().Len()
	}
	return n + uint64(s.table.Load().Len())
}

// Bytes returns the memory used by the set.
func (s *Set) Bytes() (n uint64) {
	for r := range Regions {
		n += s.mid[r].Load().Bytes() + s.base[r].Load().Bytes()
	}
	return n + uint64(s.table.Load().Bytes())
}

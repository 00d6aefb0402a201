// Package hashset provides an insert-only set of integers with lock-free reads.
package hashset

import (
	"math/bits"
	"slices"
	"sync/atomic"
)

// Set is a fixed-capacity hash set of integers below 2^64-1, implemented with linear probing. Calls to Add must be
// serialized. Reads need no lock and may run concurrently with Add.
type Set struct {
	slots []atomic.Uint64 // each holds a number plus 1, or 0 if it is empty
	n     atomic.Int64
	tag   uint
}

// New returns a Set that can hold at least capacity numbers. The lowest tagBits bits of each member are its tag. The
// tag does not affect the member's slot, so AppendTags can find all members that differ only in their tags.
func New(capacity int, tagBits uint) *Set {
	return &Set{slots: make([]atomic.Uint64, 1<<bits.Len(uint(2*capacity-1))), tag: tagBits}
}

// slot returns the index at which probing for number starts. It mixes the bits even though the numbers are keyed
// hashes, because a set may hold only a narrow range of the hash space.
func (s *Set) slot(number uint64) uint64 {
	return (number >> s.tag * 0x9e3779b97f4a7c15) >> (65 - bits.Len(uint(len(s.slots))))
}

// Has reports whether number is in the set.
func (s *Set) Has(number uint64) bool {
	for i := s.slot(number); ; i = (i + 1) & uint64(len(s.slots)-1) {
		switch s.slots[i].Load() {
		case number + 1:
			return true
		case 0:
			return false
		}
	}
}

// AppendTags finds the members that differ from the given number only in their tag bits, and appends their tags to dst.
func (s *Set) AppendTags(dst []uint16, number uint64) []uint16 {
	for i := s.slot(number); ; i = (i + 1) & uint64(len(s.slots)-1) {
		n := s.slots[i].Load()
		if n == 0 {
			return dst
		}
		if (n-1)>>s.tag == number>>s.tag {
			dst = append(dst, uint16((n-1)&(1<<s.tag-1)))
		}
	}
}

// Add inserts number. The set must not be Full.
func (s *Set) Add(number uint64) {
	for i := s.slot(number); ; i = (i + 1) & uint64(len(s.slots)-1) {
		switch s.slots[i].Load() {
		case number + 1:
			return
		case 0:
			s.slots[i].Store(number + 1)
			s.n.Add(1)
			return
		}
	}
}

// Full reports whether the set has reached its capacity, which is half of its slots.
func (s *Set) Full() bool { return 2*s.n.Load() >= int64(len(s.slots)) }

// Len returns the number of members.
func (s *Set) Len() int { return int(s.n.Load()) }

// Bytes returns the memory that the set uses.
func (s *Set) Bytes() int { return 8 * len(s.slots) }

// All returns the members in ascending order.
func (s *Set) All() []uint64 {
	all := make([]uint64, 0, s.Len())
	for i := range s.slots {
		if n := s.slots[i].Load(); n != 0 {
			all = append(all, n-1)
		}
	}
	slices.Sort(all)
	return all
}

package keyset

import "math/bits"

// Regions is the number of equally sized regions in a space.
const Regions = 256

// Space is the number of distinct values that keys are mapped to. It is a multiple of Regions.
type Space uint64

// maxSpace is the largest space. It keeps the offsets within a region well below 64 bits.
const maxSpace = 1 << 56

// SpaceFor returns a space for a set of n keys. The space has n*ratio values, so the false-positive rate is about
// 1/ratio. SpaceFor assumes at least 2^20 keys, because small sets grow quickly.
func SpaceFor(n, ratio uint64) Space {
	n = max(n, 1<<20)
	if hi, lo := bits.Mul64(n, ratio); hi == 0 && lo < maxSpace {
		return Space((lo + Regions - 1) / Regions * Regions)
	}
	return maxSpace
}

// Valid reports whether s is a usable space. Call it on untrusted input.
func (s Space) Valid() bool { return s >= Regions && s <= maxSpace && s%Regions == 0 }

// Width returns the number of values in a region.
func (s Space) Width() uint64 { return uint64(s) / Regions }

// Value maps a key to its value. The mapping preserves order.
func (s Space) Value(key uint64) uint64 {
	v, _ := bits.Mul64(key, uint64(s))
	return v
}

// First returns the smallest key that maps to the given value.
func (s Space) First(value uint64) uint64 {
	key, rest := bits.Div64(value, 0, uint64(s))
	if rest > 0 {
		key++
	}
	return key
}

// Split returns the region of a value and its offset within that region. The region equals the first byte of every
// key that maps to the value.
func (s Space) Split(value uint64) (region int, offset uint64) {
	w := s.Width()
	region = int(value / w)
	return region, value - uint64(region)*w
}

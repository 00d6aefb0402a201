package keyset

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync/atomic"
)

// ErrMalformed is returned by ParsePart for an invalid encoding.
var ErrMalformed = errors.New("malformed part of a key set")

// stride is the spacing of the entries in the search directory Part.dir. The directory has an entry for each high part
// (see numHighParts) that is a multiple of stride.
const stride = 256

// Part is an immutable set of integers below a bound called its width. A nil *Part is the empty set. The zero Part
// is not valid.
type Part struct {
	n, width uint64
	low      uint
	high     []uint64 // high bits in unary: a 1 bit for each value, and a 0 bit for each possible high part
	lows     []uint64
	dir      []uint32 // dir[i] is the bit offset in p.high at which the values with high part i*stride start
}

// numHighParts returns the number of possible high parts. The high part of a value is the value without its p.low
// lowest bits.
func (p *Part) numHighParts() uint64 { return (p.width-1)>>p.low + 1 }

func (p *Part) highWords() uint64 { return (p.n + p.numHighParts() + 63) / 64 }
func (p *Part) lowWords() uint64  { return (p.n*uint64(p.low)+63)/64 + 1 } // one word is padding

// NewPart returns the set of the given values, which must be sorted and less than the given width. It removes
// duplicates from the slice in place.
func NewPart(values []uint64, width uint64) *Part {
	values = slices.Compact(values)
	if len(values) == 0 {
		return nil
	}
	p := &Part{n: uint64(len(values)), width: width}
	if q := width / p.n; q > 1 {
		p.low = uint(bits.Len64(q) - 1)
	}
	p.high = make([]uint64, p.highWords())
	p.lows = make([]uint64, p.lowWords())
	mask := uint64(1)<<p.low - 1
	for i, v := range values {
		at := v>>p.low + uint64(i)
		p.high[at/64] |= 1 << (at % 64)
		if p.low > 0 {
			at = uint64(i) * uint64(p.low)
			p.lows[at/64] |= (v & mask) << (at % 64)
			if at%64+uint64(p.low) > 64 {
				p.lows[at/64+1] |= (v & mask) >> (64 - at%64)
			}
		}
	}
	p.index()
	return p
}

// index builds the search directory p.dir. It returns the number of 1 bits and the number of 0 bits in p.high.
func (p *Part) index() (ones, zeros uint64) {
	p.dir = append(make([]uint32, 0, p.numHighParts()/stride+1), 0)
	for i, w := range p.high {
		n := uint64(bits.OnesCount64(w))
		before := zeros
		ones += n
		zeros += 64 - n
		for next := uint64(len(p.dir)) * stride; next > before && next <= zeros; next += stride {
			p.dir = append(p.dir, uint32(i*64)+uint32(nthZero(w, uint(next-before)))+1)
		}
	}
	return ones, zeros
}

// nthZero returns the bit index of the n-th zero in w, counting from 1. w must have at least n zeros.
func nthZero(w uint64, n uint) uint {
	w = ^w
	for ; n > 1; n-- {
		w &= w - 1
	}
	return uint(bits.TrailingZeros64(w))
}

// Len returns the number of values in the set.
func (p *Part) Len() uint64 {
	if p == nil {
		return 0
	}
	return p.n
}

// Bytes returns the memory used by the set.
func (p *Part) Bytes() uint64 {
	if p == nil {
		return 0
	}
	return 8*uint64(len(p.high)+len(p.lows)) + 4*uint64(len(p.dir)) + 96
}

func (p *Part) lowAt(i uint64) uint64 {
	at := i * uint64(p.low)
	w := p.lows[at/64] >> (at % 64)
	if at%64+uint64(p.low) > 64 {
		w |= p.lows[at/64+1] << (64 - at%64)
	}
	return w & (1<<p.low - 1)
}

// Has reports whether v is in the set.
func (p *Part) Has(v uint64) bool {
	if p == nil || v >= p.width {
		return false
	}
	step := v >> p.low
	// Values are uniformly distributed, so the index of v can be estimated. Prefetch that memory while the directory is
	// being read. The loads are atomic only so that the compiler cannot eliminate them.
	guess := uint64(float64(v) / float64(p.width) * float64(p.n-1))
	atomic.LoadUint64(&p.high[(guess+step)/64])
	atomic.LoadUint64(&p.lows[guess*uint64(p.low)/64])
	at := uint64(p.dir[step/stride])
	// Advance from the directory entry to the values that have the same high part as v. Each 0 bit that is skipped
	// increases the high part by one.
	for left := step % stride; left > 0; {
		w := p.high[at/64] | (1<<(at%64) - 1) // ignore the bits below the current offset
		zeros := uint64(64 - bits.OnesCount64(w))
		if zeros < left {
			left -= zeros
			at = at&^63 + 64
			continue
		}
		at = at&^63 + uint64(nthZero(w, uint(left))) + 1
		left = 0
	}
	want := v & (1<<p.low - 1)
	for i := at - step; p.high[at/64]>>(at%64)&1 == 1; i, at = i+1, at+1 {
		if low := p.lowAt(i); low >= want {
			return low == want
		}
	}
	return false
}

// AppendValues appends all values to dst in ascending order.
func (p *Part) AppendValues(dst []uint64) []uint64 {
	if p == nil {
		return dst
	}
	dst = slices.Grow(dst, int(p.n))
	i := uint64(0)
	for n, w := range p.high {
		for ; w != 0 && i < p.n; w &= w - 1 {
			at := uint64(n*64 + bits.TrailingZeros64(w))
			dst = append(dst, (at-i)<<p.low|p.lowAt(i))
			i++
		}
	}
	return dst
}

// Append appends the wire encoding of p to dst. The empty set is encoded as a single zero byte.
func (p *Part) Append(dst []byte) []byte {
	if p == nil {
		return append(dst, 0)
	}
	dst = binary.AppendUvarint(dst, p.n)
	dst = binary.AppendUvarint(dst, p.width)
	dst = append(dst, byte(p.low))
	for _, ws := range [][]uint64{p.high, p.lows} {
		for _, w := range ws {
			dst = binary.LittleEndian.AppendUint64(dst, w)
		}
	}
	return dst
}

// ParsePart decodes the output of Part.Append. The encoded part must have the given width. ParsePart validates
// untrusted input only as far as needed to make Has and AppendValues safe: a corrupt part may give wrong answers, but
// cannot cause a panic.
func ParsePart(b []byte, width uint64) (*Part, error) {
	p := &Part{}
	var n int
	if p.n, n = binary.Uvarint(b); n <= 0 {
		return nil, fmt.Errorf("%w: the number of values is missing", ErrMalformed)
	}
	b = b[n:]
	if p.n == 0 {
		if len(b) > 0 {
			return nil, fmt.Errorf("%w: %d extra bytes after an empty part", ErrMalformed, len(b))
		}
		return nil, nil
	}
	if p.width, n = binary.Uvarint(b); n <= 0 || len(b) <= n || p.width != width || b[n] > 48 {
		return nil, fmt.Errorf("%w: width", ErrMalformed)
	}
	p.low = uint(b[n])
	b = b[n+1:]
	if uint64(len(b)) < p.n/8 || uint64(len(b)) < p.numHighParts()/8 || uint64(len(b)) != 8*(p.highWords()+p.lowWords()) {
		return nil, fmt.Errorf("%w: %d bytes for %d values", ErrMalformed, len(b), p.n)
	}
	words := make([]uint64, len(b)/8)
	for i := range words {
		words[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	high := p.highWords()
	p.high, p.lows = words[:high:high], words[high:]
	if ones, zeros := p.index(); ones != p.n || zeros < p.numHighParts() {
		return nil, fmt.Errorf("%w: %d values, but %d declared", ErrMalformed, ones, p.n)
	}
	return p, nil
}

// Merge returns the union of the set p and the given values. The values must be sorted and less than the given width.
func Merge(p *Part, values []uint64, width uint64) *Part {
	if p == nil {
		return NewPart(values, width)
	}
	old := p.AppendValues(nil)
	all := make([]uint64, 0, len(old)+len(values))
	for len(old) > 0 && len(values) > 0 {
		if old[0] <= values[0] {
			all, old = append(all, old[0]), old[1:]
		} else {
			all, values = append(all, values[0]), values[1:]
		}
	}
	all = append(append(all, old...), values...)
	return NewPart(all, width)
}

package postings

import (
	"encoding/binary"
	"math/bits"
)

// bitWriter appends bits to buf, filling each byte from its least significant bit.
type bitWriter struct {
	buf []byte
	acc uint64
	n   uint // number of bits in the accumulator acc; always less than 64
}

// write appends the low n bits of v. n must be at most 64, and the higher bits of v must be zero.
func (w *bitWriter) write(v uint64, n uint) {
	w.acc |= v << (w.n & 63)
	if w.n+n < 64 {
		w.n += n
		return
	}
	w.buf = binary.LittleEndian.AppendUint64(w.buf, w.acc)
	w.acc = v >> (64 - w.n)
	w.n += n - 64
}

// rice appends the Rice code of v with parameter k.
func (w *bitWriter) rice(v uint64, k uint) {
	q := v >> k
	low := v & (1<<k - 1)
	if q+uint64(k) < 63 {
		w.write((low<<1|1)<<q, uint(q)+1+k)
		return
	}
	for q >= 63 {
		w.write(0, 63)
		q -= 63
	}
	w.write(1<<q, uint(q)+1)
	w.write(low, k)
}

// gamma appends the Elias gamma code of v, which must be at least 1.
func (w *bitWriter) gamma(v uint64) {
	n := uint(bits.Len64(v))
	w.write(1<<(n-1), n)
	w.write(v&^(1<<(n-1)), n-1)
}

// finish pads the output with zeros to a byte boundary and returns it.
func (w *bitWriter) finish() []byte {
	for ; w.n > 8; w.n -= 8 {
		w.buf = append(w.buf, byte(w.acc))
		w.acc >>= 8
	}
	if w.n > 0 {
		w.buf = append(w.buf, byte(w.acc))
	}
	w.acc, w.n = 0, 0
	return w.buf
}

// bitReader reads the output of a bitWriter. Reads past the end return zeros. bitReader.overrun detects such reads.
type bitReader struct {
	buf []byte
	off uint // read offset in bits
}

// peek returns the next 64 bits without consuming them.
func (r *bitReader) peek() uint64 {
	p, shift := r.off>>3, r.off&7
	if p+9 <= uint(len(r.buf)) {
		b := r.buf[p : p+9]
		return binary.LittleEndian.Uint64(b)>>shift | uint64(b[8])<<(64-shift)
	}
	return r.peekEnd()
}

func (r *bitReader) peekEnd() uint64 {
	var b [9]byte
	if p := r.off >> 3; p < uint(len(r.buf)) {
		copy(b[:], r.buf[p:])
	}
	shift := r.off & 7
	return binary.LittleEndian.Uint64(b[:])>>shift | uint64(b[8])<<(64-shift)
}

func (r *bitReader) read(n uint) uint64 {
	v := r.peek() & (1<<n - 1)
	r.off += n
	return v
}

// unary consumes bits up to and including the next 1 bit, and returns the number of 0 bits that were skipped.
func (r *bitReader) unary() uint64 {
	w := r.peek()
	if w != 0 {
		q := uint(bits.TrailingZeros64(w))
		r.off += q + 1
		return uint64(q)
	}
	var q uint64
	for w == 0 && !r.overrun() {
		q += 64
		r.off += 64
		w = r.peek()
	}
	n := uint(bits.TrailingZeros64(w))
	r.off += n + 1
	return q + uint64(n)
}

func (r *bitReader) rice(k uint) uint64 {
	if w := r.peek(); w != 0 {
		if q := uint(bits.TrailingZeros64(w)); q+k < 63 {
			r.off += q + 1 + k
			return uint64(q)<<(k&63) | w>>((q+1)&63)&(1<<(k&63)-1)
		}
	}
	q := r.unary()
	return q<<k | r.read(k)
}

func (r *bitReader) gamma() uint64 {
	n := uint(r.unary())
	if n > 63 {
		r.off = uint(len(r.buf))*8 + 1
		return 1
	}
	return r.read(n) | 1<<n
}

// overrun reports whether the reader has read past the end.
func (r *bitReader) overrun() bool { return r.off > uint(len(r.buf))*8 }

// bitsLeft returns the number of unread bits.
func (r *bitReader) bitsLeft() uint64 {
	if r.overrun() {
		return 0
	}
	return uint64(len(r.buf))*8 - uint64(r.off)
}

// atEnd reports whether exactly the whole buffer has been read, apart from zero padding in the last byte.
func (r *bitReader) atEnd() bool {
	return !r.overrun() && r.bitsLeft() < 8 && r.peek() == 0
}

// riceParam returns the optimal Rice parameter for the gaps between n values that are uniformly distributed over [0,
// 2^width). The gaps are geometrically distributed, so the golden ratio rule applies: it chooses the parameter k such
// that the mean gap is at most 2^k / 0.48.
func riceParam(width uint, n uint64) uint {
	t := n*2 + (n*5+63)/64 // n / 0.4812, rounded up
	e := uint(bits.Len64(t - 1))
	if e > width {
		return 0
	}
	return min(width-e+1, 63)
}

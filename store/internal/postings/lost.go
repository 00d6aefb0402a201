package postings

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// The hash space is divided into 2,048 pieces by the first pieceBits bits of the hash. The index tracks lost postings
// at the granularity of these pieces.
const (
	pieceBits  = 11
	pieceCount = 1 << pieceBits
	pieceShift = 64 - pieceBits
)

// pieces is a bitset with one bit for each piece of the hash space.
type pieces [pieceCount / 64]uint64

func (p *pieces) add(n uint64)      { p[n/64] |= 1 << (n % 64) }
func (p *pieces) has(n uint64) bool { return p[n/64]>>(n%64)&1 == 1 }

func (p *pieces) addAll() {
	for i := range p {
		p[i] = math.MaxUint64
	}
}

func (p *pieces) unite(q *pieces) {
	for i, w := range q {
		p[i] |= w
	}
}

// share returns the fraction of the hash space that the set covers, from 0 to 1.
func (p *pieces) share() float64 {
	n := 0
	for _, w := range p {
		n += bits.OnesCount64(w)
	}
	return float64(n) / pieceCount
}

func (p *pieces) inRegion(region int) bool {
	const perRegion = pieceCount / regions
	return p[region*perRegion/64]>>(region*perRegion%64)&(1<<perRegion-1) != 0
}

// span is the range of hashes whose first 64 bits are in [first, last].
type span struct{ first, last uint64 }

// spans returns the set as a sorted list of hash ranges. Adjacent pieces are merged into one range.
func (p *pieces) spans() (ss []span) {
	for n := uint64(0); n < pieceCount; n++ {
		if !p.has(n) {
			continue
		}
		s := span{first: n << pieceShift}
		for n+1 < pieceCount && p.has(n+1) {
			n++
		}
		s.last = (n+1)<<pieceShift - 1
		ss = append(ss, s)
	}
	return ss
}

func (p *pieces) encode(b []byte) []byte {
	ss, end := p.spans(), uint64(0)
	b = binary.AppendUvarint(b, uint64(len(ss)))
	for _, s := range ss {
		b = binary.AppendUvarint(b, s.first-end)
		b = binary.AppendUvarint(b, s.last-s.first)
		end = s.last
	}
	return b
}

// decode reads a list of spans (ranges of hashes) from b, and adds every piece that overlaps one of the spans to the
// set. The format allows spans that are not aligned to pieces.
func (p *pieces) decode(b []byte) (rest []byte, ok bool) {
	n, b, ok := uvarint(b)
	for end := uint64(0); ok && n > 0; n-- {
		var gap, length uint64
		if gap, b, ok = uvarint(b); !ok {
			break
		}
		length, b, ok = uvarint(b)
		first := end + gap
		end = first + length
		if first < gap || end < first {
			return nil, false
		}
		for i := first >> pieceShift; i <= end>>pieceShift; i++ {
			p.add(i)
		}
	}
	return b, ok
}

// Span is a range of hashes, as its first and its last 64-bit prefix.
type Span = [2]uint64

package mix

import (
	"math"
	"math/big"
	"math/bits"
)

// layout maps between slots and keys in both directions, in constant memory. A slot is one entry of one advertisement.
//
// Imagine a list in which each key is repeated once for each of its records. The record counts follow a short pattern
// that repeats, so a position in the list can be converted to its key and back. Position p belongs to slot p × stride
// mod slots. The stride is near the golden section of the number of slots, which spreads the records of a key over
// distant advertisements.
//
// That describes one segment. Any further slots form more segments of the same size, each with its own keys.
type layout struct {
	slots, keys     uint64   // in one segment
	stride, inverse uint64   // stride × inverse = 1 mod slots
	starts          []uint64 // the first position of each key of the pattern, followed by the length of the pattern
	keyAt           []Key    // the key at each position of the pattern
}

func newLayout(slots uint64, recordCounts []int) layout {
	l := layout{slots: slots, starts: []uint64{0}}
	for key, count := range recordCounts {
		for range count {
			l.keyAt = append(l.keyAt, Key(key))
		}
		l.starts = append(l.starts, uint64(len(l.keyAt)))
	}
	if slots > 0 {
		l.keys = uint64(l.keyAtPosition(slots-1)) + 1
	}
	if slots < 2 {
		return l
	}
	modulus := new(big.Int).SetUint64(slots)
	for l.stride = uint64(float64(slots) / math.Phi); ; l.stride++ {
		inverse := new(big.Int).ModInverse(new(big.Int).SetUint64(l.stride), modulus)
		if inverse != nil {
			l.inverse = inverse.Uint64()
			return l
		}
	}
}

func (l *layout) keyAtPosition(position uint64) Key {
	length := uint64(len(l.keyAt))
	return Key(position/length*uint64(len(l.starts)-1)) + l.keyAt[position%length]
}

func (l *layout) keyOf(slot uint64) Key {
	return Key(slot/l.slots*l.keys) + l.keyAtPosition(mulMod(slot%l.slots, l.inverse, l.slots))
}

func (l *layout) slotsOf(key Key) []uint64 {
	firstSlot := uint64(key) / l.keys * l.slots
	key %= Key(l.keys)
	keysInPattern := uint64(len(l.starts) - 1)
	base := uint64(key) / keysInPattern * uint64(len(l.keyAt))
	k := uint64(key) % keysInPattern
	var slots []uint64
	for position := base + l.starts[k]; position < min(base+l.starts[k+1], l.slots); position++ {
		slots = append(slots, firstSlot+mulMod(position, l.stride, l.slots))
	}
	return slots
}

// mulMod returns a × b mod m. Both factors must be less than m.
func mulMod(a, b, m uint64) uint64 {
	high, low := bits.Mul64(a, b)
	_, remainder := bits.Div64(high, low, m)
	return remainder
}

package segment

// Reports and cursors list every segment of a publisher, and a pool can have hundreds of thousands. This encoding takes about a sixth of
// the space of JSON objects, and needs no reflection. Segments are in the order of their birth:
//
//	uvarint  ID.Born, minus that of the preceding segment
//	8 bytes  ID.Nonce
//	uvarint  each number of the value

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
)

// Holdings is what a member has of each segment of a publisher. Its JSON is a string.
type Holdings map[ID]Holding

// These are the flags of an encoded Holding.
const (
	isLeaving = 1 << iota
	isIncoming
)

// MarshalBinary implements encoding.BinaryMarshaler.
func (hs Holdings) MarshalBinary() ([]byte, error) {
	return encode(hs, func(b []byte, h Holding) []byte {
		var flags uint32
		if h.IsLeaving {
			flags |= isLeaving
		}
		if h.IsIncoming {
			flags |= isIncoming
		}
		for _, n := range []uint32{flags, h.Applied, h.Live, h.Have, h.Needs, h.Items, h.LiveItems} {
			b = binary.AppendUvarint(b, uint64(n))
		}
		return binary.AppendUvarint(binary.AppendUvarint(b, h.Bytes), h.LogBytes)
	}), nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (hs *Holdings) UnmarshalBinary(b []byte) (err error) {
	*hs, err = decode(b, func(d *decoder) Holding {
		flags := d.uint32()
		return Holding{
			Applied: d.uint32(), Live: d.uint32(), Have: d.uint32(), Needs: d.uint32(), Items: d.uint32(), LiveItems: d.uint32(),
			Bytes: d.uint64(), LogBytes: d.uint64(), IsLeaving: flags&isLeaving != 0, IsIncoming: flags&isIncoming != 0,
		}
	})
	return err
}

// MarshalText returns the binary form in Base64.
func (hs Holdings) MarshalText() ([]byte, error) {
	b, err := hs.MarshalBinary()
	return base64.RawURLEncoding.AppendEncode(nil, b), err
}

// UnmarshalText is the inverse of MarshalText.
func (hs *Holdings) UnmarshalText(text []byte) error {
	b, err := base64.RawURLEncoding.AppendDecode(nil, text)
	if err != nil {
		return errMalformed
	}
	return hs.UnmarshalBinary(b)
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (l Lengths) MarshalBinary() ([]byte, error) {
	return encode(l, func(b []byte, n uint32) []byte { return binary.AppendUvarint(b, uint64(n)) }), nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (l *Lengths) UnmarshalBinary(b []byte) (err error) {
	*l, err = decode(b, (*decoder).uint32)
	return err
}

func encode[V any](values map[ID]V, appendValue func([]byte, V) []byte) (b []byte) {
	var born Time
	for _, id := range slices.SortedFunc(maps.Keys(values), ID.Compare) {
		b = binary.AppendUvarint(b, uint64(id.Born-born))
		b = binary.BigEndian.AppendUint64(b, id.Nonce)
		b, born = appendValue(b, values[id]), id.Born
	}
	return b
}

var errMalformed = errors.New("malformed list of segments")

func decode[V any](b []byte, readValue func(*decoder) V) (map[ID]V, error) {
	values, d := make(map[ID]V), decoder{rest: b}
	var born Time
	for len(d.rest) > 0 {
		born += Time(d.uint64())
		id := ID{Born: born, Nonce: d.nonce()}
		values[id] = readValue(&d)
	}
	return values, d.err
}

// decoder reads numbers. After an error, it has nothing left, and returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail() { d.rest, d.err = nil, errMalformed }

func (d *decoder) uint64() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) uint32() uint32 {
	n := d.uint64()
	if n > math.MaxUint32 {
		d.fail()
		return 0
	}
	return uint32(n)
}

func (d *decoder) nonce() uint64 {
	const size = 8
	if len(d.rest) < size {
		d.fail()
		return 0
	}
	n := binary.BigEndian.Uint64(d.rest)
	d.rest = d.rest[size:]
	return n
}

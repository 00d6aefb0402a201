package rows

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Row is implemented by a pointer to each row type. The fields method visits the row's fields in encoding
// order, and serves for both encoding and decoding. Encoding does not modify the row.
type Row interface{ fields(c *codec) }

// PeerRow is a Row that exists at most once per peer. Its key is a prefix followed by the peer ID.
type PeerRow interface {
	Row
	prefix() byte
}

// Key returns the key of a row that belongs to the peer p. Only the type of w matters: it selects the kind of row.
func Key(w PeerRow, p peer.ID) []byte { return PeerKey(w.prefix(), p) }

// Encode returns the encoding of a row.
func Encode(w Row) []byte {
	c := codec{b: make([]byte, 0, 128)}
	w.fields(&c)
	return c.b
}

// Decode decodes a row produced by Encode. It returns ErrCorrupt for any other input.
func Decode[T any, P interface {
	*T
	Row
}](b []byte) (w T, err error) {
	err = decode(P(&w), b)
	return w, err
}

func decode(w Row, b []byte) error {
	c := codec{b: b, reading: true}
	w.fields(&c)
	if !c.fullyConsumed() {
		return fmt.Errorf("decode %T: %w", w, ErrCorrupt)
	}
	return nil
}

// codec encodes or decodes the fields of a row in sequence. After the first decoding error, all further reads
// yield zero values.
type codec struct {
	b       []byte // output so far, or remaining input
	reading bool
	bad     bool
}

// fullyConsumed reports whether the input was consumed completely and without errors.
func (c *codec) fullyConsumed() bool { return !c.bad && len(c.b) == 0 }

// require marks the input as corrupt if the given condition is false. It does nothing when encoding.
func (c *codec) require(condition bool) {
	if c.reading && !condition {
		c.bad, c.b = true, nil
	}
}

// hasOptional reports whether the row continues with optional trailing fields. When decoding, that is the case if input
// remains. When encoding, the caller decides, and hasOptional returns its argument.
func (c *codec) hasOptional(present bool) bool {
	if c.reading {
		return len(c.b) > 0
	}
	return present
}

// consume consumes n bytes of input. The result aliases the input.
func (c *codec) consume(n int) []byte {
	c.require(n <= len(c.b))
	if c.bad {
		return nil
	}
	v := c.b[:n]
	c.b = c.b[n:]
	return v
}

func (c *codec) byte(v *byte) {
	if !c.reading {
		c.b = append(c.b, *v)
	} else if b := c.consume(1); !c.bad {
		*v = b[0]
	}
}

// flags encodes or decodes booleans as the bits of one byte, starting at the least significant bit.
func (c *codec) flags(flags ...*bool) {
	var b byte
	for n, is := range flags {
		if *is {
			b |= 1 << n
		}
	}
	c.byte(&b)
	if !c.reading {
		return
	}
	c.require(b>>len(flags) == 0)
	for n, is := range flags {
		*is = b>>n&1 != 0
	}
}

func (c *codec) uvarint(v *uint64) {
	if !c.reading {
		c.b = binary.AppendUvarint(c.b, *v)
		return
	}
	if len(c.b) > 0 && c.b[0] < 0x80 { // most values have one byte
		*v, c.b = uint64(c.b[0]), c.b[1:]
		return
	}
	u, n := binary.Uvarint(c.b)
	c.require(n > 0 && (n == 1 || c.b[n-1] != 0)) // reject missing, overflowing and padded varints
	*v = 0
	if !c.bad {
		*v, c.b = u, c.b[n:]
	}
}

func (c *codec) uint32(v *uint32) {
	u := uint64(*v)
	c.uvarint(&u)
	c.require(u <= math.MaxUint32)
	if c.reading {
		*v = uint32(u)
	}
}

// number encodes or decodes a peer number, which is never 0.
func (c *codec) number(v *uint32) {
	c.uint32(v)
	c.require(*v != 0)
}

func (c *codec) varint(v *int64) {
	u := uint64(*v)<<1 ^ uint64(*v>>63)
	c.uvarint(&u)
	if c.reading {
		*v = int64(u>>1) ^ -int64(u&1)
	}
}

func (c *codec) duration(v *time.Duration) { c.varint((*int64)(v)) }

func (c *codec) time(v *time.Time) {
	n := nanos(*v)
	c.varint(&n)
	if !c.reading {
		return
	}
	*v = time.Unix(0, n)
	if n == 0 {
		*v = time.Time{}
	}
}

func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// pos encodes or decodes a position. Multiples of 2^32 have a short encoding because they were common in formats 8 to 10.
func (c *codec) pos(v *Position) {
	const low = 1<<32 - 1
	u := uint64(*v)<<1 | 1
	if *v&low == 0 {
		u = uint64(*v) >> 32 << 1
	}
	c.uvarint(&u)
	if !c.reading {
		return
	}
	*v = Position(u >> 1)
	if u&1 != 0 {
		c.require(*v&low != 0)
	} else {
		c.require(u>>32 == 0)
		*v <<= 32
	}
}

// length encodes or decodes the length of the next field. A decoded length must not exceed limit.
func (c *codec) length(n, limit int) int {
	u := uint64(n)
	c.uvarint(&u)
	c.require(u <= uint64(limit))
	if c.bad {
		return 0
	}
	return int(u)
}

// text encodes or decodes a string of at most limit bytes.
func text[T ~string](c *codec, v *T, limit int) {
	n := c.length(len(*v), limit)
	if c.reading {
		*v = T(c.consume(n))
	} else {
		c.b = append(c.b, *v...)
	}
}

// rest encodes or decodes the remainder of a row, which has no length.
func (c *codec) rest(v *string) {
	if c.reading {
		*v = string(c.consume(len(c.b)))
	} else {
		c.b = append(c.b, *v...)
	}
}

func (c *codec) bytes(v *[]byte, limit int) {
	n := c.length(len(*v), limit)
	if c.reading {
		*v = append([]byte(nil), c.consume(n)...)
	} else {
		c.b = append(c.b, *v...)
	}
}

func (c *codec) cid(v *cid.Cid) {
	n := c.length(v.ByteLen(), maxCIDBytes)
	if !c.reading {
		c.b = append(c.b, v.KeyString()...)
		return
	}
	*v = cid.Undef
	if b := c.consume(n); len(b) > 0 {
		var err error
		*v, err = cid.Cast(b)
		c.require(err == nil)
	}
}

// Limits on the length of a string and the number of list items in a row. They are derived from the maximum
// size of an ad block, which is 1 MiB.
const (
	maxRowString = 1 << 20
	MaxRowItems  = 1 << 16
)

// listItems encodes or decodes the length of a list, and returns the list so that the caller can visit its
// elements. When decoding, it allocates a list of the decoded length.
func listItems[T any, S ~[]T](c *codec, list *S) S {
	n := c.length(len(*list), MaxRowItems)
	c.require(n <= len(c.b)) // each item occupies at least one byte
	if !c.reading {
		return *list
	}
	*list = nil
	if n > 0 && !c.bad {
		*list = make(S, n)
	}
	return *list
}

func (c *codec) strings(list *[]string) {
	for i := range listItems(c, list) {
		text(c, &(*list)[i], maxRowString)
	}
}

func (c *codec) cids(list *[]cid.Cid) {
	for i := range listItems(c, list) {
		c.cid(&(*list)[i])
	}
}

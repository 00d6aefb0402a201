package rows

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Row is a pointer to the value of a row. The method fields names the fields in their order:
// it reads them, or writes them and leaves the row as it is.
type Row interface{ fields(c *codec) }

// PeerRow is a Row of which each peer has one at most, under a prefix and the peer's ID.
type PeerRow interface {
	Row
	prefix() byte
}

// Key is the key of the row that a peer has.
func Key(w PeerRow, p peer.ID) []byte { return PeerKey(w.prefix(), p) }

// Encode writes a row.
func Encode(w Row) []byte {
	c := codec{b: make([]byte, 0, 128)}
	w.fields(&c)
	return c.b
}

// Decode reads a row as Encode writes it. Anything else is ErrCorrupt.
func Decode[T any, P interface {
	*T
	Row
}](b []byte) (w T, err error) {
	err = decode(P(&w), b)
	return w, err
}

func decode(w Row, b []byte) error {
	c := codec{b: b, reading: true}
	if w.fields(&c); !c.whole() {
		return fmt.Errorf("decode %T: %w", w, ErrCorrupt)
	}
	return nil
}

// codec writes the fields of a row one after the other, or reads them. After the first thing
// out of place all that it reads is zero.
type codec struct {
	b       []byte // written so far, or left to read
	reading bool
	bad     bool
}

// whole tells whether a row was read to its end, and nothing was out of place.
func (c *codec) whole() bool { return !c.bad && len(c.b) == 0 }

// need marks the row being read as corrupt unless a condition holds, as it does for each row written.
func (c *codec) need(is bool) {
	if c.reading && !is {
		c.bad, c.b = true, nil
	}
}

// more tells whether the row goes on with fields that stand only at the end of some rows.
func (c *codec) more(write bool) bool {
	if c.reading {
		return len(c.b) > 0
	}
	return write
}

// take reads n bytes, which are a part of the row.
func (c *codec) take(n int) []byte {
	if c.need(n <= len(c.b)); c.bad {
		return nil
	}
	v := c.b[:n]
	c.b = c.b[n:]
	return v
}

func (c *codec) byte(v *byte) {
	if !c.reading {
		c.b = append(c.b, *v)
	} else if b := c.take(1); !c.bad {
		*v = b[0]
	}
}

// flags are the bits of a byte, from the lowest on.
func (c *codec) flags(flags ...*bool) {
	var b byte
	for n, is := range flags {
		if *is {
			b |= 1 << n
		}
	}
	if c.byte(&b); !c.reading {
		return
	}
	c.need(b>>len(flags) == 0)
	for n, is := range flags {
		*is = b>>n&1 != 0
	}
}

func (c *codec) uvarint(v *uint64) {
	if !c.reading {
		c.b = binary.AppendUvarint(c.b, *v)
		return
	}
	u, n := binary.Uvarint(c.b)
	c.need(n > 0 && (n == 1 || c.b[n-1] != 0)) // else it is missing, too long, or padded
	if *v = 0; !c.bad {
		*v, c.b = u, c.b[n:]
	}
}

func (c *codec) uint32(v *uint32) {
	u := uint64(*v)
	c.uvarint(&u)
	if c.need(u <= math.MaxUint32); c.reading {
		*v = uint32(u)
	}
}

// number is a peer's number, which is never 0.
func (c *codec) number(v *uint32) {
	c.uint32(v)
	c.need(*v != 0)
}

func (c *codec) varint(v *int64) {
	u := uint64(*v)<<1 ^ uint64(*v>>63)
	if c.uvarint(&u); c.reading {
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
	if *v = time.Unix(0, n); n == 0 {
		*v = time.Time{}
	}
}

func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// pos is a position. Those of an indexer are mostly multiples of 2^32, which leaves room
// between two ads; these take few bytes.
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
	if *v = Position(u >> 1); u&1 != 0 {
		c.need(*v&low != 0)
	} else {
		c.need(u>>32 == 0)
		*v <<= 32
	}
}

// length is the length of the next field, at most limit.
func (c *codec) length(n, limit int) int {
	u := uint64(n)
	c.uvarint(&u)
	if c.need(u <= uint64(limit)); c.bad {
		return 0
	}
	return int(u)
}

// text is a string of at most limit bytes.
func text[T ~string](c *codec, v *T, limit int) {
	n := c.length(len(*v), limit)
	if c.reading {
		*v = T(c.take(n))
	} else {
		c.b = append(c.b, *v...)
	}
}

func (c *codec) bytes(v *[]byte, limit int) {
	n := c.length(len(*v), limit)
	if c.reading {
		*v = append([]byte(nil), c.take(n)...)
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
	if b := c.take(n); len(b) > 0 {
		var err error
		*v, err = cid.Cast(b)
		c.need(err == nil)
	}
}

// An ad block has at most 1 MiB. So has one string of a row, and a list has at most so many items.
const (
	maxRowString = 1 << 20
	MaxRowItems  = 1 << 16
)

// items returns a list for the caller to go through: the one to write, or one of as many items
// as are to be read.
func items[T any, S ~[]T](c *codec, list *S) S {
	n := c.length(len(*list), MaxRowItems)
	c.need(n <= len(c.b)) // each takes a byte at least
	if !c.reading {
		return *list
	}
	if *list = nil; n > 0 && !c.bad {
		*list = make(S, n)
	}
	return *list
}

func (c *codec) strings(list *[]string) {
	for i := range items(c, list) {
		text(c, &(*list)[i], maxRowString)
	}
}

func (c *codec) cids(list *[]cid.Cid) {
	for i := range items(c, list) {
		c.cid(&(*list)[i])
	}
}

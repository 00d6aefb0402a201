package rows

import (
	"cmp"
	"encoding/binary"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// Digest summarizes a set of postings. Their hashes are keyed, so a publisher cannot construct two sets with the same sum.
type Digest struct {
	Lowest uint64 // the first 64 bits of the lowest hash
	Count  uint64
	Sum    uint64 // of the first 64 bits of each hash
}

// Add adds the first 64 bits of a hash. The hashes must be added in ascending order.
func (d *Digest) Add(hash uint64) {
	if d.Count == 0 {
		d.Lowest = hash
	}
	d.Count++
	d.Sum += hash
}

// Compare is the order of the keys under PrefixScanned. An unfinished copy of a set follows that set, because it has the lowest hashes.
func (d Digest) Compare(e Digest) int {
	return cmp.Or(cmp.Compare(d.Lowest, e.Lowest), cmp.Compare(e.Count, d.Count), cmp.Compare(d.Sum, e.Sum))
}

// OldItem is the row of a generation that a pool member has converted, until the members have named all items of its publisher.
type OldItem struct {
	// These fields are in the key under PrefixScanned. The key under PrefixUnscanned has only Record.
	Publisher uint32
	Context   facts.ContextKey
	Digest    Digest
	Record    uint64 // the record ID in its postings

	Position facts.Position
	Metadata uint32 // a checksum of the record's metadata
	// Expected is the number of postings at the source, if a copy that is still unfinished has created the generation. Otherwise it is 0.
	Expected uint64
	// Regions is the number of regions of the hash space that Digest includes so far. It is not stored under PrefixScanned.
	Regions uint32
	// Name and Time are those of the item's Stored entry, or zero if it has none yet.
	Name segment.Name
	Time segment.Time

	IsScanned bool // the row is under PrefixScanned
}

// UnscannedKey returns the item's key under PrefixUnscanned.
func (w *OldItem) UnscannedKey() []byte {
	return binary.BigEndian.AppendUint64([]byte(PrefixUnscanned), w.Record)
}

// ScannedPrefix returns the prefix of a publisher's keys under PrefixScanned.
func ScannedPrefix(publisher uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte(PrefixScanned), publisher)
}

// ScannedKey returns the item's key under PrefixScanned.
func (w *OldItem) ScannedKey() []byte {
	k := append(ScannedPrefix(w.Publisher), w.Context[:]...)
	for _, n := range []uint64{w.Digest.Lowest, ^w.Digest.Count, w.Digest.Sum, w.Record} {
		k = binary.BigEndian.AppendUint64(k, n)
	}
	return k
}

// DecodeOldItem decodes a row under PrefixUnscanned or PrefixScanned.
func DecodeOldItem(k, v []byte) (w OldItem, err error) {
	c := &codec{b: k, reading: true}
	w.IsScanned = string(c.consume(len(PrefixScanned))) == PrefixScanned
	if w.IsScanned {
		w.Publisher = uint32(c.uintPart(4))
		c.hash((*[facts.HashBytes]byte)(&w.Context))
		w.Digest.Lowest = c.uintPart(8)
		w.Digest.Count = ^c.uintPart(8)
		w.Digest.Sum = c.uintPart(8)
	}
	w.Record = c.uintPart(8)
	if err := c.keyEnd(); err != nil {
		return w, err
	}
	err = decode(&w, v)
	return w, err
}

func (w *OldItem) fields(c *codec) {
	c.position(&w.Position, 0)
	c.uint32(&w.Metadata)
	c.uvarint(&w.Expected)
	if w.IsScanned {
		c.uint32(&w.Name.N)
		c.clock(&w.Name.Segment.Born, 0)
		c.uvarint(&w.Name.Segment.Nonce)
		c.clock(&w.Time, w.Name.Segment.Born)
		return
	}
	c.number(&w.Publisher)
	c.hash((*[facts.HashBytes]byte)(&w.Context))
	c.uvarint(&w.Digest.Lowest)
	c.uvarint(&w.Digest.Sum)
	c.uvarint(&w.Digest.Count)
	c.uint32(&w.Regions)
}

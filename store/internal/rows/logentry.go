package rows

import (
	"math"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// LogEntry is the row of one entry of a publisher's log. The row of a Stored entry also stands for its item.
//
// The key has the entry's name. Times are stored relative to the birth of the segment, so Entry.Name must be set before the row is
// decoded. The row does not store Entry.Item, but Target.
//
// Consecutive entries repeat much of each other, such as the hash of an advertisement as the Previous of the next. The encoding leaves
// that to Pebble's block compression, so that each row can be decoded alone.
type LogEntry struct {
	facts.Entry
	Target LogName // the item of a Killed or Adopted entry
	Record uint64  // the record ID in the item's postings; 0 if this store does not have them
	// StandIn marks a row that is not an entry of the log. It holds what Adopted and Killed entries have said about an item whose Stored
	// entry had not arrived, or an item or a subject that the store knows only from a copy or as a holder.
	StandIn bool
	// IsCopied marks the stand-in of an item that no entry of the log mentions. It exists only while the store has the item's postings.
	IsCopied bool
	// Dead marks a Stored row whose item has been killed. Such a row stays only as a stand-in, or as the description of its context.
	Dead bool
}

// DecodeLogEntry decodes a row into w, in which only the name may be set.
func DecodeLogEntry(w *LogEntry, b []byte) error { return decode(w, b) }

// Encoder encodes rows without allocating. A transaction on a log encodes each row that it has loaded, to find those that have changed.
type Encoder struct{ c codec }

// Encode is like the function Encode, but the result is valid only until the next call.
func (e *Encoder) Encode(w Row) []byte {
	e.c.b = e.c.b[:0]
	w.fields(&e.c)
	return e.c.b
}

// IsItem reports whether the row stands for a live item.
func (w *LogEntry) IsItem() bool { return w.Op == facts.Stored && !w.Dead }

// IsItemRow is like IsItem for an encoded row, of which it decodes only the start. It returns true if that is malformed.
func IsItemRow(b []byte) bool {
	const deadFlag = 1 << 1
	return len(b) < 2 || facts.Op(b[0]) >= facts.NumOps || facts.Op(b[0]) == facts.Stored && b[1]&deadFlag == 0
}

func (w *LogEntry) fields(c *codec) {
	c.byte((*byte)(&w.Op))
	c.require(w.Op < facts.NumOps)
	hasCID, hasPreviousCID, hasBody := w.CID.Defined(), w.PreviousCID.Defined(), w.Body != nil
	hasRecord, isOwnSource := w.Record != 0, w.isOwnSource()
	c.flags(&w.StandIn, &w.Dead, &hasCID, &hasPreviousCID, &hasBody, &hasRecord, &isOwnSource, &w.Migrated)
	if w.StandIn {
		c.flags(&w.IsCopied)
	}

	born := w.Name.Segment.Born
	switch w.Op {
	case facts.Read:
		c.hash((*[facts.HashBytes]byte)(&w.Ad))
		c.hash((*[facts.HashBytes]byte)(&w.Previous))
		c.byte((*byte)(&w.Kind))
		c.require(w.Kind < facts.NumKinds)
		if w.Kind.HasContext() {
			c.hash((*[facts.HashBytes]byte)(&w.Context))
		}
		c.position(&w.Position, born)
	case facts.Stored, facts.Described, facts.Adopted:
		w.contextFields(c, isOwnSource)
	case facts.Killed:
		w.Target.fields(c)
	case facts.Reset:
		c.flags(&w.KeepsWaivers)
	case facts.Waived, facts.Requeued, facts.Inherited:
		w.outcomeFields(c)
	case facts.Registered:
		providerFields(c, allocated(&w.Provider), born)
	case facts.Extended:
		extensionFields(c, allocated(&w.Extension), born)
	}
	if _, isInherited := LedgerOf(w.Position); isInherited || w.Position.IsZero() {
		c.clock(&w.Time, born)
	} else {
		c.clock(&w.Time, w.Position.Seen) // a live advertisement is applied within milliseconds after its head was seen
	}

	if hasRecord {
		c.uvarint(&w.Record)
	}
	if hasCID {
		c.cid(&w.CID)
	}
	if hasPreviousCID {
		c.cid(&w.PreviousCID)
	}
	if hasBody {
		bodyFields(c, allocated(&w.Body))
	}
	c.require(hasRecord == (w.Record != 0) && hasCID == w.CID.Defined() && hasPreviousCID == w.PreviousCID.Defined())
	c.require(isOwnSource == w.isOwnSource())
}

// isOwnSource reports whether the entry describes a context with the metadata of its own advertisement.
func (w *LogEntry) isOwnSource() bool {
	return w.Source == w.Ad && (w.Op == facts.Stored || w.Op == facts.Described || w.Op == facts.Adopted)
}

// contextFields encodes or decodes the fields of the entries that describe a context or one of its items.
func (w *LogEntry) contextFields(c *codec, isOwnSource bool) {
	born := w.Name.Segment.Born
	c.hash((*[facts.HashBytes]byte)(&w.Ad))
	c.hash((*[facts.HashBytes]byte)(&w.Context))
	c.position(&w.Position, born)
	if !isOwnSource {
		c.hash((*[facts.HashBytes]byte)(&w.Source))
	} else if c.reading {
		w.Source = w.Ad
	}
	if w.Op != facts.Described {
		c.uvarint(&w.Multihashes)
	}
	if w.Op == facts.Adopted {
		w.Target.fields(c)
		c.clock(&w.StoredAt, born)
	}
}

// outcomeFields encodes or decodes the fields of the entries that decide about an advertisement without reading it.
func (w *LogEntry) outcomeFields(c *codec) {
	c.hash((*[facts.HashBytes]byte)(&w.Ad))
	c.byte((*byte)(&w.Outcome))
	c.require(w.Outcome < facts.NumOutcomes)
	c.flags(&w.EndsWalk, &w.IsCheckpoint)
	text(c, &w.Reason, MaxReasonBytes)
	if w.Op == facts.Inherited {
		c.position(&w.Position, 0)
		c.clock(&w.StoredAt, w.Name.Segment.Born)
	}
}

func bodyFields(c *codec, b *facts.Body) {
	text(c, &b.Provider, MaxPeerBytes)
	c.bytes(&b.ContextID, MaxContextIDBytes)
	c.bytes(&b.Metadata, MaxMetadataBytes)
	c.cid(&b.Entries)
}

func providerFields(c *codec, p *facts.Provider, born segment.Time) {
	text(c, &p.ID, MaxPeerBytes)
	c.cid(&p.LastAd)
	c.clock(&p.LastAdTime, born)
	c.origin(&p.Last, born)
	c.strings(&p.Addrs)
	c.origin(&p.AddrsFrom, born)
}

func extensionFields(c *codec, x *facts.Extension, born segment.Time) {
	text(c, &x.Provider, MaxPeerBytes)
	c.bytes(&x.ContextID, MaxContextIDBytes)
	c.origin(&x.From, born)
	c.flags(&x.Override)
	for i := range listItems(c, &x.Providers) {
		p := &x.Providers[i]
		text(c, &p.ID, MaxPeerBytes)
		c.strings(&p.Addrs)
		c.bytes(&p.Metadata, maxRowString)
	}
}

// allocated returns *p, after pointing it to a zero value if it is nil.
func allocated[T any](p **T) *T {
	if *p == nil {
		*p = new(T)
	}
	return *p
}

func (c *codec) hash(v *[facts.HashBytes]byte) {
	if c.reading {
		copy(v[:], c.consume(len(v)))
	} else {
		c.b = append(c.b, v[:]...)
	}
}

// clock encodes or decodes a time as its difference from base. A difference of whole milliseconds is stored as their number.
func (c *codec) clock(v *segment.Time, base segment.Time) {
	const millisecond = 1000
	difference := int64(*v - base)
	n := difference<<1 | 1
	if difference%millisecond == 0 {
		n = difference / millisecond << 1
	}
	c.varint(&n)
	if !c.reading {
		return
	}
	difference = n >> 1
	if n&1 == 0 {
		c.require(max(difference, -difference) <= math.MaxInt64/millisecond)
		difference *= millisecond
	}
	c.require((n&1 == 0) == (difference%millisecond == 0))
	*v = base + segment.Time(difference)
}

func (c *codec) position(p *facts.Position, base segment.Time) {
	c.clock(&p.Seen, base)
	c.uvarint(&p.Below)
}

func (c *codec) origin(o *facts.Origin, base segment.Time) {
	c.hash((*[facts.HashBytes]byte)(&o.Ad))
	c.position(&o.Position, base)
}

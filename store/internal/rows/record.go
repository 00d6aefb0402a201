package rows

import (
	"encoding/binary"
	"fmt"
)

// Record is the state of (provider, context ID). Without metadata (Pos 0) it only remembers
// removals. The row has the number Writer instead of the register's Publisher; package
// records translates between them.
type Record struct {
	Provider  uint32
	ContextID []byte
	Register
	Writer   uint32
	Metadata []byte
	// Own is the generation whose postings carry the record's own ID. Others is the
	// number of further generations, which have rows of their own.
	Own    Generation
	Others uint64
}

// Held tells whether the record has metadata, so that lookups return it.
func (w Record) Held() bool { return w.Pos != 0 }

// OnlyRemembers tells whether the record has no content, and only remembers publishers' positions.
func (w Record) OnlyRemembers() bool { return !w.Held() && w.Own.ID == 0 && w.Others == 0 }

// Empty tells whether the record says nothing any more.
func (w Record) Empty() bool { return w.OnlyRemembers() && len(w.SeenList) == 0 }

// Flags of a record row; its first byte. A forward has none.
const (
	recordFlag   = 1 << iota // set in every record
	recordHeld               // by, pos, metadata follow
	recordSeen               // seens follow
	recordOwn                // own follows
	recordOwnBy              // own.publisher is by
	recordOwnOne             // own.first and own.max are one
	recordOwnNow             // own.max is pos
	recordOthers             // others follows
)

func (w Record) flags() byte {
	f := byte(recordFlag)
	set := func(flag byte, is bool) {
		if is {
			f |= flag
		}
	}
	set(recordHeld, w.Held())
	set(recordSeen, len(w.SeenList) > 0)
	if w.Own.ID != 0 {
		set(recordOwn, true)
		set(recordOwnBy, w.Held() && w.Own.Publisher == w.Writer)
		set(recordOwnOne, w.Own.First == w.Own.Last)
		set(recordOwnNow, w.Held() && w.Own.Last == w.Pos)
	}
	set(recordOthers, w.Others > 0)
	return f
}

// DecodeRecord decodes the row of record id.
func DecodeRecord(id uint64, b []byte) (w Record, err error) {
	w.Own.ID = id
	err = decode(&w, b)
	return w, err
}

func (w *Record) fields(c *codec) {
	f := w.flags()
	c.byte(&f)
	c.number(&w.Provider)
	c.bytes(&w.ContextID, MaxContextIDBytes)
	if f&recordHeld != 0 {
		c.number(&w.Writer)
		c.pos(&w.Pos)
		c.bytes(&w.Metadata, MaxMetadataBytes)
	}
	if f&recordSeen != 0 {
		w.SeenList.fields(c)
	}
	if f&recordOwn != 0 {
		w.ownFields(c, f)
	} else {
		w.Own = Generation{}
	}
	if f&recordOthers != 0 {
		c.uvarint(&w.Others)
	}
	c.need(f == w.flags())
}

// ownFields leaves out what the metadata's fields say already.
func (w *Record) ownFields(c *codec, f byte) {
	own := &w.Own
	if f&recordOwnBy == 0 {
		c.number(&own.Publisher)
	} else {
		own.Publisher = w.Writer
	}
	if f&recordOwnNow == 0 {
		c.pos(&own.Last)
	} else {
		own.Last = w.Pos
	}
	if f&recordOwnOne == 0 {
		c.pos(&own.First)
	} else {
		own.First = own.Last
	}
	c.uvarint(&own.Postings)
}

// IsForward tells rows of IDs that only point to their record.
func IsForward(b []byte) bool { return len(b) > 0 && b[0] == 0 }

// EncodeForward is the row of a generation's ID that is not the record's own.
func EncodeForward(record uint64) []byte { return binary.AppendUvarint([]byte{0}, record) }

func DecodeForward(b []byte) (record uint64, err error) {
	if !IsForward(b) {
		return 0, fmt.Errorf("decode forward to record: %w", ErrCorrupt)
	}
	return DecodeID(b[1:])
}

// DecodeID decodes the row of (provider, context).
func DecodeID(b []byte) (id uint64, err error) {
	if id, err = DecodeCount(b); err == nil && id == 0 {
		err = fmt.Errorf("decode record ID: %w", ErrCorrupt)
	}
	return id, err
}

// DecodeCount decodes a row that is one uvarint, such as that of a removed record ID, which says how
// many postings carry it.
func DecodeCount(b []byte) (n uint64, err error) {
	c := codec{b: b, reading: true}
	if c.uvarint(&n); !c.whole() {
		err = fmt.Errorf("decode number: %w", ErrCorrupt)
	}
	return n, err
}

// Generation is the set of postings that one publisher put for a record between two
// removals. If it has a row of its own, Publisher and First are in the key.
type Generation struct {
	ID          uint64 // record ID the postings carry; 0: none
	Publisher   uint32
	First, Last Position // first and last position that joined
	Postings    uint64   // put by committed ads
}

func (w *Generation) fields(c *codec) {
	c.uvarint(&w.ID)
	c.pos(&w.Last)
	c.uvarint(&w.Postings)
	c.need(w.ID != 0)
}

func DecodeGenerationRow(k, v []byte) (record uint64, gen Generation, err error) {
	record, publisher, first, err := parseGenerationKey(k)
	if err != nil {
		return 0, gen, err
	}
	gen, err = Decode[Generation](v)
	gen.Publisher, gen.First = publisher, first
	return record, gen, err
}

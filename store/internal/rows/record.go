package rows

import (
	"encoding/binary"
	"fmt"
)

// Record is the row for a (provider, context ID) pair. A record whose Pos is 0 has no metadata, and lookups do not
// return it. On disk, the peer ID in Register.Publisher is replaced by the peer number in the Writer field. Package
// records converts between the two.
type Record struct {
	Provider  uint32
	ContextID []byte
	Register
	Writer   uint32
	Metadata []byte
	// Own and Others describe the record's generations, which are groups of postings that share an ID. Record.Own is
	// the generation that uses the record's own ID. Record.Others counts the additional generations, which have
	// different IDs and are stored in separate rows.
	Own    Generation
	Others uint64
}

// Held reports whether the record has metadata. Lookups return only such records.
func (w Record) Held() bool { return w.Pos != 0 }

// Empty reports whether the record has neither metadata nor postings.
func (w Record) Empty() bool { return !w.Held() && w.Own.ID == 0 && w.Others == 0 }

// Flags in the first byte of a record row. In a row that only points to another record (see IsForward), the first byte
// is 0.
const (
	recordFlag        = 1 << iota // always set
	recordHasMetadata             // the fields Writer, Pos and Metadata are present
	recordSeen                    // SeenList is present
	recordOwn                     // Record.Own is present
	recordOwnBy                   // Own.Publisher is omitted, because it equals Writer
	recordOwnOne                  // Own.First is omitted, because it equals Own.Last
	recordOwnNow                  // Own.Last is omitted, because it equals Pos
	recordOthers                  // Record.Others is present
)

func (w Record) flags() byte {
	f := byte(recordFlag)
	set := func(flag byte, is bool) {
		if is {
			f |= flag
		}
	}
	set(recordHasMetadata, w.Held())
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

// DecodeRecord decodes the row of the record with the given ID.
func DecodeRecord(id uint64, b []byte) (w Record, err error) {
	w.Own.ID = id
	err = decode(&w, b)
	return w, err
}

// RecordHead holds the leading fields of a record row, which are all that lookups need. Writer, Pos and Metadata are
// zero if the record has no metadata.
type RecordHead struct {
	Provider, Writer    uint32
	Pos                 Position
	ContextID, Metadata []byte
	HasOwn              bool // true if the row contains Record.Own, the postings that use the record's own ID
}

// Decode decodes the leading fields of the record row b into w. It is meant for scans, and is faster than DecodeRecord:
// the byte slices alias b, and the rest of the row is not validated.
func (w *RecordHead) Decode(b []byte) error {
	*w = RecordHead{}
	c := codec{b: b, reading: true}
	var f byte
	c.byte(&f)
	c.require(f&recordFlag != 0)
	c.number(&w.Provider)
	w.ContextID = c.consume(c.length(0, MaxContextIDBytes))
	if f&recordHasMetadata != 0 {
		c.number(&w.Writer)
		c.pos(&w.Pos)
		w.Metadata = c.consume(c.length(0, MaxMetadataBytes))
	}
	w.HasOwn = f&recordOwn != 0
	if c.bad {
		return fmt.Errorf("decode record: %w", ErrCorrupt)
	}
	return nil
}

func (w *Record) fields(c *codec) {
	f := w.flags()
	c.byte(&f)
	c.number(&w.Provider)
	c.bytes(&w.ContextID, MaxContextIDBytes)
	if f&recordHasMetadata != 0 {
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
	c.require(f == w.flags())
}

// ownFields encodes or decodes w.Own, omitting the fields that are redundant according to the flags in f.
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

// IsForward reports whether a row under PrefixRecord is a forward row. Such a row contains no record, but maps the ID
// of a generation (group of postings) to the ID of its record.
func IsForward(b []byte) bool { return len(b) > 0 && b[0] == 0 }

// EncodeForward encodes a forward row, which points to the given record. Each generation (group of postings) that does
// not use the record's own ID has such a row.
func EncodeForward(record uint64) []byte { return binary.AppendUvarint([]byte{0}, record) }

func DecodeForward(b []byte) (record uint64, err error) {
	if !IsForward(b) {
		return 0, fmt.Errorf("decode the pointer from an ID to its record: %w", ErrCorrupt)
	}
	return DecodeID(b[1:])
}

// DecodeID decodes the row that maps (provider, context ID) to a record ID.
func DecodeID(b []byte) (id uint64, err error) {
	if id, err = DecodeCount(b); err == nil && id == 0 {
		err = fmt.Errorf("decode record ID: %w", ErrCorrupt)
	}
	return id, err
}

// DecodeCount decodes a row that consists of one uvarint, such as the posting count of a removed record ID.
func DecodeCount(b []byte) (n uint64, err error) {
	c := codec{b: b, reading: true}
	c.uvarint(&n)
	if !c.fullyConsumed() {
		err = fmt.Errorf("decode number: %w", ErrCorrupt)
	}
	return n, err
}

// Generation is a set of postings of one publisher that share a record ID: an item, or the content of a relayed record. If the generation
// has its own row, Publisher and First are stored in the key.
type Generation struct {
	ID          uint64 // record ID used in the postings; 0 means no generation
	Publisher   uint32
	First, Last Position // in formats 8 to 10, the positions of its oldest and newest ad
	Postings    uint64   // number of postings added by committed ads
}

func (w *Generation) fields(c *codec) {
	c.uvarint(&w.ID)
	c.pos(&w.Last)
	c.uvarint(&w.Postings)
	c.require(w.ID != 0)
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

package rows

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
)

// The keys of the conversion from formats 8 to 10; see package convert. Only KeyConversion outlasts it, and the naming
// of the items that follows it in a pool.
const (
	PrefixConversion = 'V'

	KeyConversion         = "V"  // Conversion
	PrefixChainPlan       = "Vc" // Vc peer          ChainPlan; the peer ID has no length byte
	PrefixMovedGeneration = "Vd" // Vd id8 num4 id8  a Generation whose key will be this one without the first byte
	PrefixUnscanned       = "Vi" // Vi id8           OldItem, whose digest is incomplete
	PrefixScanned         = "Vn" // Vn num4 hash10 digest16 id8  OldItem, by publisher, context and digest
)

// ConversionPhase is a phase of the conversion. The values are stored, and ascend in the order of the phases.
type ConversionPhase uint8

// The phases of the conversion. Package convert describes them.
const (
	ConvertGenerations ConversionPhase = iota
	RekeyGenerations
	ConvertRecords
	ConvertProviders
	ConvertExtensions
	ConvertLedger
	ConvertChains
	ResumeRequests
	Converted
)

// Conversion is the row that records how far a store has been converted. A store that never had an older format is Converted.
type Conversion struct {
	Phase     ConversionPhase
	From      []byte    // the key at which the phase continues; empty at its start
	LastWrite time.Time // when the old store last changed a chain
	Salt      uint64    // random, so that two stores give their items different synthetic IDs
	Ledger    LedgerID  // not 0 if the store is a member of a pool
}

func (w *Conversion) fields(c *codec) {
	c.byte((*byte)(&w.Phase))
	c.require(w.Phase <= Converted)
	c.bytes(&w.From, maxRowString)
	c.time(&w.LastWrite)
	c.uvarint(&w.Salt)
	w.Ledger.fields(c)
}

// ChainPlan is what the conversion has decided about one publisher's chain, before it deletes the rows that the decision is based on.
type ChainPlan struct {
	// Checkpoint is the newest advertisement up to which the old store had stored the chain.
	Checkpoint     Stand
	CheckpointTime time.Time
	// Floor is the highest position that ends walks, and FloorHeight the number of advertisements up to it, or 0 if that is unknown.
	Floor       Position
	FloorHeight uint64
	Newest      cid.Cid // the newest advertisement that the old store knew
	NeedsHead   bool    // the chain is to be read again above the floor
	IsPartial   bool    // the old store has not read the chain from its start
	// CopyTop is the position of the generations that an unfinished copy has created, or 0 if there is no such copy.
	CopyTop Position

	Resync bool      // an operator's resync is unfinished
	Retry  []cid.Cid // rejected advertisements that an operator has requeued
}

func (w *ChainPlan) fields(c *codec) {
	c.flags(&w.NeedsHead, &w.Resync, &w.IsPartial)
	w.Checkpoint.fields(c)
	c.time(&w.CheckpointTime)
	c.pos(&w.Floor)
	c.uvarint(&w.FloorHeight)
	c.pos(&w.CopyTop)
	c.cid(&w.Newest)
	c.cids(&w.Retry)
}

// CheckConversionRow returns ErrCorrupt if a row under PrefixConversion is malformed.
func CheckConversionRow(k, v []byte) (err error) {
	switch string(k[:min(len(k), 2)]) {
	case KeyConversion:
		_, err = Decode[Conversion](v)
	case PrefixChainPlan:
		_, err = Decode[ChainPlan](v)
	case PrefixMovedGeneration:
		_, _, err = DecodeGenerationRow(k[1:], v)
	case PrefixUnscanned, PrefixScanned:
		_, err = DecodeOldItem(k, v)
	default:
		err = fmt.Errorf("unknown row: %w", ErrCorrupt)
	}
	return err
}

// MovedGenerationKey returns the key under PrefixMovedGeneration for a generation of a record.
func MovedGenerationKey(record uint64, gen Generation) []byte {
	return binary.BigEndian.AppendUint64(append([]byte{PrefixConversion}, GenerationPrefix(record, gen.Publisher)...), gen.ID)
}

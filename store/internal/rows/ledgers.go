package rows

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// LedgerID identifies the old store from which an Inherited entry or a migrated item comes. It is random in a pool, and 0 for a single
// machine. Each old store had positions of its own, so the ID is stored in the upper bits of an inherited position.
type LedgerID uint32

const (
	// ledgerShift leaves room for the results of facts.InheritedPosition.
	ledgerShift = 32
	// MaxLedgerID keeps all inherited positions before the year 2006, and so below all walks.
	MaxLedgerID LedgerID = 1<<18 - 1
)

// Position converts a position of the old store, like facts.InheritedPosition.
func (id LedgerID) Position(old Position) facts.Position {
	p := facts.InheritedPosition(uint64(old))
	p.Seen += segment.Time(id) << ledgerShift
	return p
}

// Contains reports whether p is a result of id.Position.
func (id LedgerID) Contains(p facts.Position) bool {
	ledger, isInherited := LedgerOf(p)
	return isInherited && ledger == id
}

// LedgerOf returns the ledger of an inherited position. It returns 0 and false for any other position.
func LedgerOf(p facts.Position) (id LedgerID, isInherited bool) {
	if p.Seen <= 0 || (p.Seen-1)>>ledgerShift > segment.Time(MaxLedgerID) {
		return 0, false
	}
	return LedgerID((p.Seen - 1) >> ledgerShift), true
}

func (id *LedgerID) fields(c *codec) {
	c.uint32((*uint32)(id))
	c.require(*id <= MaxLedgerID)
}

// Ledgers is an immutable set of ledgers, each with the advertisement that was its store's checkpoint. The zero value is empty.
type Ledgers struct {
	// encoded has each ID, big-endian, followed by its checkpoint, in ascending order. Unlike a map, a string keeps LogHead comparable.
	encoded string
}

const ledgerBytes = 4 + facts.HashBytes

// Len returns the number of ledgers.
func (l Ledgers) Len() int { return len(l.encoded) / ledgerBytes }

// All returns the ledgers in ascending order, with their checkpoints. A checkpoint is zero if it is unknown.
func (l Ledgers) All() iter.Seq2[LedgerID, facts.AdID] {
	return func(yield func(LedgerID, facts.AdID) bool) {
		for i := range l.Len() {
			b := []byte(l.encoded[i*ledgerBytes:][:ledgerBytes])
			if !yield(LedgerID(binary.BigEndian.Uint32(b)), facts.AdID(b[4:])) {
				return
			}
		}
	}
}

// Checkpoint returns the checkpoint of a ledger, or the zero value if it is unknown.
func (l Ledgers) Checkpoint(id LedgerID) facts.AdID { return maps.Collect(l.All())[id] }

// With returns a set that also has the given ledger. If checkpoint is zero, the ledger keeps the one that it has.
func (l Ledgers) With(id LedgerID, checkpoint facts.AdID) Ledgers {
	for known := range l.All() {
		if known == id && checkpoint.IsZero() {
			return l
		}
	}
	all := maps.Collect(l.All())
	all[id] = checkpoint
	return ledgersOf(all)
}

// Without returns a set that does not have the given ledger.
func (l Ledgers) Without(id LedgerID) Ledgers {
	all := maps.Collect(l.All())
	delete(all, id)
	return ledgersOf(all)
}

func ledgersOf(checkpoints map[LedgerID]facts.AdID) Ledgers {
	var b []byte
	for _, id := range slices.Sorted(maps.Keys(checkpoints)) {
		checkpoint := checkpoints[id]
		b = append(binary.BigEndian.AppendUint32(b, uint32(id)), checkpoint[:]...)
	}
	return Ledgers{string(b)}
}

func (l *Ledgers) fields(c *codec) {
	text(c, &l.encoded, (int(MaxLedgerID)+1)*ledgerBytes)
	c.require(len(l.encoded)%ledgerBytes == 0)
}

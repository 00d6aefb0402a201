package rows

import (
	"encoding/binary"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// LedgerID identifies the old store from which an Inherited entry or a migrated item comes. It is random in a pool, and 0 for a single
// machine. Each old store had positions of its own, so an inherited position has the ID in the place of the time of a walk.
type LedgerID uint64

const (
	// MaxLedgerID keeps all inherited positions before the year 2006.
	MaxLedgerID LedgerID = 1<<50 - 1
	// LastInheritedTime is the latest time in an inherited position. All walks have later ones.
	LastInheritedTime = segment.Time(MaxLedgerID) + 1
)

// NewLedgerID returns a random ID for a member of a pool. If two stores had the same, a removal of one could kill newer content of the
// other. The probability of that is 1e-15 for each pair of stores, far below that of a collision among the hashes in one large log.
func NewLedgerID() LedgerID { return 1 + rand.N(MaxLedgerID) }

// Position converts a position of the old store. It preserves their order, and its result is below the position of any walk.
func (id LedgerID) Position(old Position) facts.Position {
	return facts.Position{Seen: segment.Time(id) + 1, Below: uint64(MaxPosition - min(old, MaxPosition))}
}

// Contains reports whether p is a result of id.Position.
func (id LedgerID) Contains(p facts.Position) bool {
	ledger, isInherited := LedgerOf(p)
	return isInherited && ledger == id
}

// LedgerOf returns the ledger of an inherited position. It returns 0 and false for any other position.
func LedgerOf(p facts.Position) (id LedgerID, isInherited bool) {
	if p.Seen <= 0 || p.Seen > LastInheritedTime {
		return 0, false
	}
	return LedgerID(p.Seen - 1), true
}

func (id *LedgerID) fields(c *codec) {
	c.uvarint((*uint64)(id))
	c.require(*id <= MaxLedgerID)
}

// Ledgers is an immutable set of ledgers, each with the advertisement that was its store's checkpoint. The zero value is empty.
type Ledgers struct {
	// encoded has each ID, big-endian, followed by its checkpoint, in ascending order. Unlike a map, a string keeps LogHead comparable.
	encoded string
}

const ledgerBytes = 8 + facts.HashBytes

// Len returns the number of ledgers.
func (l Ledgers) Len() int { return len(l.encoded) / ledgerBytes }

// All returns the ledgers in ascending order, with their checkpoints. A checkpoint is zero if it is unknown.
func (l Ledgers) All() iter.Seq2[LedgerID, facts.AdID] {
	return func(yield func(LedgerID, facts.AdID) bool) {
		for i := range l.Len() {
			b := []byte(l.encoded[i*ledgerBytes:][:ledgerBytes])
			if !yield(LedgerID(binary.BigEndian.Uint64(b)), facts.AdID(b[8:])) {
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
		b = append(binary.BigEndian.AppendUint64(b, uint64(id)), checkpoint[:]...)
	}
	return Ledgers{string(b)}
}

func (l *Ledgers) fields(c *codec) {
	text(c, &l.encoded, MaxRowItems*ledgerBytes)
	c.require(len(l.encoded)%ledgerBytes == 0)
}

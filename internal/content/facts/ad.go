package facts

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// HashBytes is the length of the hashes that stand for advertisements and contexts. They are keyed with the pool's index secret, and
// compared within one log. In a log of 10^8 advertisements, the probability of any collision is 4e-9.
const HashBytes = 10

// AdID is the keyed hash of an advertisement's CID. The zero value stands for no advertisement.
type AdID [HashBytes]byte

// IsZero reports whether id stands for no advertisement.
func (id AdID) IsZero() bool { return id == AdID{} }

// syntheticPrefix starts the IDs that stand for no real advertisement. The ID of a real one has it by chance once in 2^24, which only makes
// the estimated height of its chain too low by one.
var syntheticPrefix = [...]byte{0xff, 0xff, 0xff}

// Synthetic returns an ID that no walk reaches, and that is derived from id.
func (id AdID) Synthetic() AdID {
	copy(id[:], syntheticPrefix[:])
	id[HashBytes-1]++ // so that the result differs from id in any case
	return id
}

// IsSynthetic reports whether id is a result of Synthetic.
func (id AdID) IsSynthetic() bool { return bytes.HasPrefix(id[:], syntheticPrefix[:]) }

func (id AdID) String() string { return hex.EncodeToString(id[:]) }

// ContextKey is the keyed hash of a provider and one of its context IDs.
type ContextKey [HashBytes]byte

func (k ContextKey) String() string { return hex.EncodeToString(k[:]) }

// Kind is the effect of an advertisement on its context. The values are stored.
type Kind uint8

const (
	// Unverified means that only the advertisement's link is known to be good. Any other kind for the same advertisement overrides it.
	Unverified Kind = iota
	// Neutral means that the advertisement changes no context. It may still change its provider's addresses.
	Neutral
	// Addition adds multihashes to the context, and replaces its metadata.
	Addition
	// Update replaces the context's metadata.
	Update
	// Removal removes all that earlier advertisements have added to the context.
	Removal

	// NumKinds is the number of valid values.
	NumKinds
)

// HasContext reports whether an advertisement of this kind changes a context.
func (k Kind) HasContext() bool { return k == Addition || k == Update || k == Removal }

// Outcome is what has become of an advertisement. The values are stored.
type Outcome uint8

const (
	// Unknown means that the log knows nothing about the advertisement, apart from a link to it.
	Unknown Outcome = iota
	// Pending means that the advertisement is waiting to be stored.
	Pending
	// Applied means that the advertisement has had its effect. As a waiver, it means that the multihashes are in a migrated item.
	Applied
	// Superseded means that the advertisement is an addition that a removal follows.
	Superseded
	// Rejected means that the advertisement is invalid, that its entries could not be fetched, or that an operator has skipped it.
	Rejected
	// Excluded means that the advertisement is beyond a depth limit or a handoff, or that an operator has marked it as done.
	Excluded
	// Deleted means that an operator has deleted the advertisement's content.
	Deleted

	// NumOutcomes is the number of valid values.
	NumOutcomes
)

var outcomeNames = [NumOutcomes]string{"unknown", "pending", "applied", "superseded", "rejected", "excluded", "deleted"}

func (o Outcome) String() string {
	if o >= NumOutcomes {
		return fmt.Sprintf("Outcome(%d)", uint8(o))
	}
	return outcomeNames[o]
}

// Position orders the advertisements of a chain: first by the time at which a walk saw its head, and then by the distance below that
// head. If a log has several positions for an advertisement, the lowest counts. The zero value is below all positions.
type Position struct {
	Seen  segment.Time
	Below uint64
}

// Compare returns a negative number if p is older than q, and a positive number if it is newer.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Seen, q.Seen), cmp.Compare(q.Below, p.Below))
}

// Before reports whether p is older than q.
func (p Position) Before(q Position) bool { return p.Compare(q) < 0 }

// Previous returns the position of the predecessor of the advertisement at p.
func (p Position) Previous() Position { return Position{p.Seen, p.Below + 1} }

// IsZero reports whether p is the zero value.
func (p Position) IsZero() bool { return p == Position{} }

func (p Position) String() string { return fmt.Sprintf("%d-%d", p.Seen, p.Below) }

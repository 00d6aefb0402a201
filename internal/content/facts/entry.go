// Package facts defines the entries of a publisher's log. One indexer, the reader, fetches the chain and writes what it learns as
// entries. The state of a log depends only on the set of its entries, and not on the order in which they arrive.
//
// doc/engineers/replication.md describes the design, and package internal/testutil/segmentmodel is its executable specification.
package facts

import (
	"cmp"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Op is the kind of an entry. The values are stored.
type Op uint8

const (
	// Obsolete takes the place of an entry that later entries have made irrelevant. It has only a name and a time.
	Obsolete Op = iota
	// Read says that Ad follows Previous and is at Position, and that it has the effect Kind on Context.
	Read
	// Stored says that the multihashes of Ad are an item, which has this entry's name. It also describes Context, like Described.
	Stored
	// Described says that Context has the metadata of the advertisement Source. The newest description of a context counts.
	Described
	// Killed says that Item is gone.
	Killed
	// Adopted says that Item exists, although the log may not have its Stored entry. The other fields are those of that entry.
	Adopted
	// Reset voids all earlier walks, so the chain is read again. It also cancels all waivers, unless KeepsWaivers is set. The items stay.
	Reset
	// Waived says that Ad is not to be stored, and gives it an Outcome and a Reason. It has no effect on an item that Ad has. If EndsWalk
	// is set, neither Ad nor its ancestors are to be read.
	Waived
	// Requeued cancels the earlier waivers of Ad.
	Requeued
	// Registered gives a provider's addresses and its last advertisement. The newest entry of a provider counts.
	Registered
	// Extended gives the extended providers of a context, or of the whole chain. The newest entry of a context counts.
	Extended
	// Inherited says that a store of an older format had the given Outcome for Ad, at a Position that is below all walks. Rejected and
	// Excluded act as waivers. If EndsWalk is set, that store had completed the chain up to Ad, which ends walks until the next Reset.
	// IsCheckpoint marks the newest of those advertisements.
	Inherited

	// NumOps is the number of valid values.
	NumOps
)

var opNames = [NumOps]string{
	"Obsolete", "Read", "Stored", "Described", "Killed", "Adopted", "Reset", "Waived", "Requeued", "Registered", "Extended", "Inherited",
}

func (op Op) String() string {
	if op >= NumOps {
		return fmt.Sprintf("Op(%d)", uint8(op))
	}
	return opNames[op]
}

// Entry is one fact in a publisher's log. The comments of the Op constants name the fields that each uses.
//
// CID, PreviousCID and Body are payload. They save requests to the publisher, but never affect what the log says, so a store drops them
// when it no longer needs them.
type Entry struct {
	Name segment.Name
	Time segment.Time
	Op   Op

	Ad       AdID
	Previous AdID // zero for the first advertisement of a chain
	Kind     Kind
	Context  ContextKey
	Position Position
	Source   AdID

	Item        segment.Name
	StoredAt    segment.Time // the time of an adopted item's Stored entry, or of an inherited outcome
	Multihashes uint64       // the size of an item
	// Migrated marks an item that was a record in an older format. Its Ad is a synthetic ID, and its Position is below all walks.
	Migrated bool

	Outcome      Outcome
	Reason       string
	EndsWalk     bool
	IsCheckpoint bool
	KeepsWaivers bool

	Provider  *Provider
	Extension *Extension

	CID, PreviousCID cid.Cid
	Body             *Body
}

// Compare is a total order of entries, in which an entry comes after all that its writer knew.
func (e *Entry) Compare(f *Entry) int { return e.Version().Compare(f.Version()) }

// Version returns the entry's place in that order.
func (e *Entry) Version() Version { return Version{Time: e.Time, Name: e.Name} }

// Version is the place of an entry in the order of all entries. The zero value precedes them all.
type Version struct {
	Time segment.Time
	Name segment.Name
}

// Compare orders versions by time, and then by name.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Time, w.Time), v.Name.Compare(w.Name))
}

// IsWaiver reports whether the entry waives its advertisement.
func (e *Entry) IsWaiver() bool {
	return e.Op == Waived || e.Op == Inherited && (e.Outcome == Rejected || e.Outcome == Excluded)
}

// Body has the fields of a verified advertisement that are needed to apply it.
type Body struct {
	Provider  peer.ID
	ContextID []byte
	Metadata  []byte
	Entries   cid.Cid // undefined unless the advertisement is an addition
}

// Origin identifies the advertisement that a value was taken from. Position counts only while the log does not have that advertisement.
type Origin struct {
	Ad       AdID
	Position Position
}

// Provider is the content of a Registered entry.
type Provider struct {
	ID         peer.ID
	LastAd     cid.Cid
	LastAdTime segment.Time // when LastAd was first read
	Last       Origin
	Addrs      []string
	AddrsFrom  Origin
}

// Extension is the content of an Extended entry. It applies to the whole chain if ContextID is empty. An extension without providers and
// without Override withdraws the earlier one.
type Extension struct {
	Provider  peer.ID
	ContextID []byte
	From      Origin
	Override  bool
	Providers []ExtendedProvider
}

// ExtendedProvider is an additional provider of the advertising provider's content. If Metadata is empty, that of the context applies.
type ExtendedProvider struct {
	ID       peer.ID
	Addrs    []string
	Metadata []byte
}
